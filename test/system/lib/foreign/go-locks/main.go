// Locks by Go's etcd client: go-locks ENDPOINTS transcript, or ENDPOINTS KIND NAME TTL for a
// contender. lock_clients_test.py says what those are.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// Returns the key, and what releases it.
func acquire(ctx context.Context, s *concurrency.Session, kind, name string) (string, func(), error) {
	connection, lease := s.Client().ActiveConnection(), int64(s.Lease())
	switch kind {
	case "mutex":
		mutex := concurrency.NewMutex(s, name)
		err := mutex.Lock(ctx)
		return mutex.Key(), func() { mutex.Unlock(ctx) }, err
	case "election":
		election := concurrency.NewElection(s, name)
		err := election.Campaign(ctx, kind)
		return election.Key(), func() { election.Resign(ctx) }, err
	case "lock-service":
		locks := lockpb.NewLockClient(connection)
		got, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Lease: lease})
		return string(got.GetKey()), func() { locks.Unlock(ctx, &lockpb.UnlockRequest{Key: got.Key}) }, err
	}
	elections := electionpb.NewElectionClient(connection)
	got, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: []byte(name), Lease: lease})
	resign := func() { elections.Resign(ctx, &electionpb.ResignRequest{Leader: got.Leader}) }
	return string(got.GetLeader().GetKey()), resign, err
}

func main() {
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")}))
	if os.Args[2] == "transcript" {
		transcript(client)
		return
	}
	for input := bufio.NewReader(os.Stdin); ; time.Sleep(50 * time.Millisecond) {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(must(strconv.Atoi(os.Args[4]))))
		if err != nil {
			continue
		}
		if key, release, err := acquire(session.Ctx(), session, os.Args[2], os.Args[3]); err == nil {
			fmt.Println(key)
			must(input.ReadString('\n'))
			release()
		}
		session.Close()
	}
}
