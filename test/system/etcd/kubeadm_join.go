// The calls by which kubeadm joins a member to the cluster of a control plane, in its order.
//
//	kubeadm_join HOST:PORT,... PEER-URL CLIENT-URL
//
// Prints "added" when the member that is to have these addresses may be started, and goes on at once, as
// kubeadm does: so it is refused until the member is there and has caught up.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	callTimeout = 2 * time.Second
	pause       = 500 * time.Millisecond
	patience    = 2 * time.Minute
)

// insist makes a call again and again until it succeeds. Each step has a client of its own.
func insist(endpoints []string, what string, call func(context.Context, *clientv3.Client) error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 40 * time.Second})
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
	defer client.Close()
	refused := map[string]int{}
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(pause) {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		err = call(ctx, client)
		cancel()
		if err == nil {
			fmt.Printf("%s; refused before: %v\n", what, refused)
			return
		}
		refused[err.Error()]++
	}
	log.Fatalf("%s: %v", what, refused)
}

// find returns the member with that peer address; its ID is 0 if there is none.
func find(endpoints []string, peer string) (found clientv3.Member) {
	insist(endpoints, "listed", func(ctx context.Context, client *clientv3.Client) error {
		reply, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, member := range reply.Members {
			if member.PeerURLs[0] == peer {
				found = clientv3.Member(*member)
			}
		}
		return nil
	})
	return found
}

func main() {
	endpoints, peer, own := strings.Split(os.Args[1], ","), os.Args[2], os.Args[3]
	insist(endpoints, "synchronized", func(ctx context.Context, client *clientv3.Client) error {
		err := client.Sync(ctx)
		endpoints = client.Endpoints()
		return err
	})
	if find(endpoints, peer).ID != 0 {
		log.Fatalf("%s is a member already", peer)
	}
	insist(endpoints, "added", func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberAddAsLearner(ctx, []string{peer})
		return err
	})
	member := find(endpoints, peer)
	if member.ID == 0 || !member.IsLearner {
		log.Fatalf("%s was added, and then it was %v", peer, member)
	}
	endpoints = append(endpoints, own)
	insist(endpoints, "promoted", func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberPromote(ctx, member.ID)
		return err
	})
	for _, endpoint := range endpoints {
		insist(endpoints, endpoint, func(ctx context.Context, client *clientv3.Client) error {
			status, err := client.Status(ctx, endpoint)
			if err == nil && (status.IsLearner || len(status.Errors) > 0) {
				err = fmt.Errorf("learner: %t, errors: %v", status.IsLearner, status.Errors)
			}
			return err
		})
	}
	if member = find(endpoints, peer); member.ID == 0 || member.IsLearner || member.Name == "" {
		log.Fatalf("%s was promoted, and then it was %v", peer, member)
	}
}
