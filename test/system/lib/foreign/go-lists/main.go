// Concurrent lists, watches and a writer on one connection of Go's etcd client. See concurrent_lists_test.py.
//
// Usage: go-lists ENDPOINT CA USER PASSWORD CALLS
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	listers       = 200
	watchers      = 5
	keys          = 300
	callsPerWrite = 100
	hung          = 2 * time.Minute
)

var value, large = make([]byte, 4000), make([]byte, 300_000)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

// Runs inside the client's retry loop, which would hide a failed attempt.
func firstAttempt(ctx context.Context, method string, request, reply any, connection *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, hung)
	defer cancel()
	if err := invoke(ctx, method, request, reply, connection, options...); err != nil {
		log.Fatalf("%s: %v", method, err)
	}
	return nil
}

func key(number int) string {
	return fmt.Sprintf("list/%03d", number)
}

// The last key has a value that the member cannot send in one piece.
func valueOf(number int) []byte {
	if number == keys-1 {
		return large
	}
	return value
}

// Most lists are short. The others exceed a call's window, a piece, or the connection's window.
func list(client *clientv3.Client, call int) {
	count := 1 + call%2
	switch {
	case call%499 == 0:
		count = keys
	case call%151 == 0:
		count = 75
	case call%29 == 0:
		count = 18
	}
	got := must(client.Get(context.Background(), key(0), clientv3.WithRange(key(count)))).Kvs
	if len(got) != count {
		log.Fatalf("list %d has %d keys instead of %d", call, len(got), count)
	}
	for i, kv := range got {
		if string(kv.Key) != key(i) || !bytes.Equal(kv.Value, valueOf(i)) {
			log.Fatalf("list %d is wrong at %s", call, kv.Key)
		}
	}
}

// Expects one event for each revision. Different metadata gives each watch its own stream.
func watch(client *clientv3.Client, number int, next, last int64) {
	ctx := metadata.AppendToOutgoingContext(context.Background(), "watcher", strconv.Itoa(number))
	responses := client.Watch(ctx, "event", clientv3.WithRev(next))
	for next <= last {
		select {
		case response := <-responses:
			if len(response.Events) == 0 {
				log.Fatalf("watch %d ended before revision %d: %v", number, next, response.Err())
			}
			for _, event := range response.Events {
				if event.Kv.ModRevision != next {
					log.Fatalf("watch %d got revision %d instead of %d", number, event.Kv.ModRevision, next)
				}
				next++
			}
		case <-time.After(hung):
			log.Fatalf("watch %d hangs before revision %d", number, next)
		}
	}
}

func main() {
	debug.SetGCPercent(400)
	calls := must(strconv.Atoi(os.Args[5]))
	client := must(clientv3.New(clientv3.Config{Endpoints: os.Args[1:2], Username: os.Args[3], Password: os.Args[4],
		TLS:         must(transport.TLSInfo{TrustedCAFile: os.Args[2]}.ClientConfig()),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(firstAttempt)}}))
	must(rand.Read(value))
	must(rand.Read(large))
	var revision int64
	for i := range keys {
		revision = must(client.Put(context.Background(), key(i), string(valueOf(i)))).Header.Revision
	}
	var all sync.WaitGroup
	var begun atomic.Int64
	writes := calls / callsPerWrite
	for i := range watchers {
		all.Go(func() { watch(client, i, revision+1, revision+int64(writes)) })
	}
	for range listers {
		all.Go(func() {
			for call := int(begun.Add(1)); call <= calls; call = int(begun.Add(1)) {
				list(client, call)
				if call%callsPerWrite == 0 { // from 20 bytes to 160 kB
					must(client.Put(context.Background(), "event", string(large[:20<<(call/callsPerWrite%14)])))
				}
			}
		})
	}
	all.Wait()
	fmt.Printf("%d lists, and %d events on each of %d watches\n", calls, writes, watchers)
}
