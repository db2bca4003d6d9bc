// Rounds by Go's etcd client; libraries_test.py says what a round is.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func round(client *clientv3.Client, key, value string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	lease, err := client.Grant(ctx, 3600)
	if err != nil {
		return "", err
	}
	if _, err = client.KeepAliveOnce(ctx, lease.ID); err != nil {
		return "", err
	}
	put, err := client.Put(ctx, key, value, clientv3.WithLease(lease.ID))
	if err != nil {
		return "", err
	}
	got, err := client.Get(ctx, key)
	if err != nil {
		return "", err
	}
	seen := <-client.Watch(ctx, key, clientv3.WithRev(put.Header.Revision))
	if len(seen.Events) == 0 {
		return "", fmt.Errorf("the watch ended: %v", seen.Err())
	}
	if _, err = client.Put(ctx, "forbidden", value); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return "", fmt.Errorf("not denied: %v", err)
	}
	return fmt.Sprintf("%s %s", got.Kvs[0].Value, seen.Events[0].Kv.Value), nil
}

func main() {
	files := transport.TLSInfo{TrustedCAFile: os.Args[2], CertFile: os.Args[3], KeyFile: os.Args[4]}
	tls, err := files.ClientConfig()
	if err != nil {
		log.Fatal(err)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ","), TLS: tls,
		Username: os.Args[5], Password: os.Args[6]})
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if said, err := round(client, os.Args[5], lines.Text()); err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println(said)
		}
	}
}
