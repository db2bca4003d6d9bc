package main

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// What differs from one cluster to the next: its ids, and leases that it has drawn.
var drawn = regexp.MustCompile(`("(cluster_id|member_id|raft_term)":)\d+|\d{12,}`)

type call func(context.Context) (any, error)

type script struct {
	*clientv3.Client
	locks     lockpb.LockClient
	elections electionpb.ElectionClient
}

var background = context.Background()

func scriptOf(client *clientv3.Client) script {
	connection := client.ActiveConnection()
	return script{client, lockpb.NewLockClient(connection), electionpb.NewElectionClient(connection)}
}

func text(answer any, err error) string {
	if err != nil {
		return err.Error()
	}
	return drawn.ReplaceAllString(string(must(json.Marshal(answer))), "$1#")
}

func say(what string, c call) { fmt.Printf("%s: %s\n", what, text(c(background))) }

func (s script) lock(name string, lease int64) call {
	return func(ctx context.Context) (any, error) {
		return s.locks.Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Lease: lease})
	}
}

func (s script) unlock(key string) call {
	return func(ctx context.Context) (any, error) {
		return s.locks.Unlock(ctx, &lockpb.UnlockRequest{Key: []byte(key)})
	}
}

func (s script) campaign(name string, lease int64, value string) call {
	return func(ctx context.Context) (any, error) {
		return s.elections.Campaign(ctx, &electionpb.CampaignRequest{Name: []byte(name), Lease: lease, Value: []byte(value)})
	}
}

func (s script) proclaim(leader *electionpb.LeaderKey, value string) call {
	return func(ctx context.Context) (any, error) {
		return s.elections.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: leader, Value: []byte(value)})
	}
}

func (s script) resign(leader *electionpb.LeaderKey) call {
	return func(ctx context.Context) (any, error) {
		return s.elections.Resign(ctx, &electionpb.ResignRequest{Leader: leader})
	}
}

func (s script) leader(name string) call {
	return func(ctx context.Context) (any, error) {
		return s.elections.Leader(ctx, &electionpb.LeaderRequest{Name: []byte(name)})
	}
}

func (s script) observe(name string) call {
	stream := must(s.elections.Observe(background, &electionpb.LeaderRequest{Name: []byte(name)}))
	return func(context.Context) (any, error) { return stream.Recv() }
}

func (s script) keys(prefix string) call {
	return func(ctx context.Context) (any, error) { return s.Get(ctx, prefix, clientv3.WithPrefix()) }
}

func (s script) candidate(key string) *electionpb.LeaderKey {
	kv := must(s.Get(background, key)).Kvs[0]
	return &electionpb.LeaderKey{Key: kv.Key, Rev: kv.CreateRevision, Lease: kv.Lease}
}

func (s script) await(key string, count int64) {
	for must(s.Get(background, key)).Count != count {
		time.Sleep(5 * time.Millisecond)
	}
}

// Begins a call that has to wait, and returns what gets its answer.
func (s script) queue(ctx context.Context, key string, c call) call {
	var answer any
	done := make(chan error, 1)
	go func() {
		var err error
		answer, err = c(ctx)
		done <- err
	}()
	s.await(key, 1)
	time.Sleep(50 * time.Millisecond)
	fmt.Printf("%s waits: %v\n", key, len(done) == 0)
	return func(context.Context) (any, error) {
		err := <-done
		return answer, err
	}
}

func (s script) giveUp(key string, c call) {
	ctx, cancel := context.WithCancel(background)
	answer := s.queue(ctx, key, c)
	cancel()
	say("given up", answer)
	s.await(key, 0)
}

func (s script) ofLocks() {
	say("a free lock", s.lock("l", 1))
	second := s.queue(background, "l/2", s.lock("l", 2))
	third := s.queue(background, "l/ab", s.lock("l", 0xab))
	s.giveUp("l/4", s.lock("l", 4))
	say("the line", s.keys("l/"))
	say("unlock", s.unlock("l/1"))
	say("handed over", second)
	say("unlock again", s.unlock("l/1"))
	must(s.Revoke(background, 0xab))
	say("unlock the second", s.unlock("l/2"))
	say("the lease ended in line", third)
	say("an unknown lease", s.lock("l", 99))
	say("a negative lease", s.lock("negative", -26))
	say("no name", s.lock("", 1))
	say("any bytes", s.lock("\x00\xff/", 1))
	say("no key", s.unlock(""))
	say("an inner lock", s.lock("n/inner", 3))
	outer := s.queue(background, "n/1", s.lock("n", 1))
	must(s.Revoke(background, 3))
	say("the outer one", outer)
	key := must(s.lock("own", 0)(background)).(*lockpb.LockResponse).Key
	lease := s.candidate(string(key)).Lease
	fmt.Println("no lease:", string(key) == fmt.Sprintf("own/%x", lease),
		must(s.TimeToLive(background, clientv3.LeaseID(lease))).GrantedTTL)
	must(s.Delete(background, string(key)))
}

func (s script) ofElections() {
	say("no leader", s.leader("e"))
	early := s.observe("e")
	say("campaign", s.campaign("e", 1, "one"))
	say("observed", early)
	next := s.queue(background, "e/2", s.campaign("e", 2, "two"))
	s.giveUp("e/4", s.campaign("e", 4, "four"))
	first, second := s.candidate("e/1"), s.candidate("e/2")
	say("leader", s.leader("e"))
	say("observed late", s.observe("e"))
	for _, value := range []string{"uno", "uno", ""} {
		say("proclaim", s.proclaim(first, value))
		say("observed", early)
	}
	say("campaign with another value", s.campaign("e", 1, "eins"))
	say("observed", early)
	say("proclaim while waiting", s.proclaim(second, "due"))
	wrong := &electionpb.LeaderKey{Key: first.Key, Rev: first.Rev + 1, Lease: 1}
	for _, leader := range []*electionpb.LeaderKey{nil, {Lease: 1}, wrong} {
		say("proclaim as nobody", s.proclaim(leader, "x"))
		say("resign as nobody", s.resign(leader))
	}
	say("proclaim with an unknown lease", s.proclaim(&electionpb.LeaderKey{Key: first.Key, Rev: first.Rev, Lease: 99}, "x"))
	say("campaign with an unknown lease", s.campaign("e", 99, "x"))
	say("a value that is too large", s.campaign("e", 4, string(make([]byte, 1600000))))
	say("resign", s.resign(first))
	say("elected", next)
	say("observed", early)
	say("resign again", s.resign(first))
	say("proclaim too late", s.proclaim(first, "x"))
	say("resign the second", s.resign(second))
	say("no leader again", s.leader("e"))
	say("a new campaign", s.campaign("e", 4, "four"))
	say("observed", early)
}

func (s script) ofUsers() {
	for _, name := range []string{"root", "ann"} {
		must(s.UserAdd(background, name, "secret"))
		must(s.RoleAdd(background, name))
		must(s.UserGrantRole(background, name, name))
	}
	must(s.RoleGrantPermission(background, "ann", "ann/", "ann0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(s.AuthEnable(background))
	as := func(name string) script {
		return scriptOf(must(clientv3.New(clientv3.Config{Endpoints: s.Endpoints(), Username: name, Password: "secret"})))
	}
	for _, who := range []script{s, as("ann")} {
		for _, name := range []string{"ann", "e"} {
			say("rights: lock "+name, who.lock(name, 5))
			say("rights: leader "+name, who.leader(name))
			say("rights: unlock "+name, who.unlock(name+"/5"))
			say("rights: campaign "+name, who.campaign(name+"/x", 5, "v"))
		}
	}
	must(as("root").AuthDisable(background))
}

// Prints every field of every answer, and every error as Go shows it.
func transcript(client *clientv3.Client) {
	s := scriptOf(client)
	s.ofLocks()
	s.ofElections()
	s.ofUsers()
	say("all keys", s.keys(""))
	late := s.queue(background, "e/6", s.campaign("e", 6, "six"))
	must(s.Revoke(background, 6))
	must(s.Revoke(background, 4))
	say("DIFFERS a campaign without a key", late)
	say("DIFFERS the same lease again", s.lock("n", 1))
}
