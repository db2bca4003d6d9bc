package synod

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"synod.invalid/synod/synodpb"
)

// ErrJobLost means that the worker no longer holds the job, so another may run it.
var ErrJobLost = errors.New("synod: the job's visibility timeout has expired, or the job was settled or removed")

const (
	// Each goes to the next member without waiting for the one before, so a frozen member cannot cost the job.
	extensionsPerTimeout = 8
	shortestTimeout      = 100 * time.Millisecond
	errorBytesMax        = 1024
)

// Job is one delivery of a queue's entry.
type Job struct {
	Entry
	Token      int64  // a fencing token: greater than that of every earlier delivery
	Deliveries uint64 // of this entry, including this one

	queue      Queue
	timeout    time.Duration // 0: the group has none
	committing atomic.Bool   // so a refused extension does not mean that the job is lost
	settled    atomic.Bool
}

func newJob(queue Queue, delivery *synodpb.Delivery) *Job {
	job := &Job{Entry: entryOf(delivery.Entry), Token: delivery.Token, Deliveries: delivery.Count, queue: queue}
	if delivery.HoldMs > 0 {
		job.timeout = max(time.Duration(delivery.HoldMs)*time.Millisecond, shortestTimeout)
	}
	return job
}

// Txn returns a transaction whose Commit also acknowledges the job, in the same step and whichever branch it takes. So
// of all deliveries of a job, at most one commits a result.
//
// Commit changes nothing and returns [ErrJobLost] if the job was delivered again. After [ErrUnknownOutcome], the handler
// can return that error: the job is either done, or is retried.
func (j *Job) Txn(ctx context.Context) clientv3.Txn {
	return clientv3.NewKVFromKVClient(settler{job: j}, nil).Txn(ctx)
}

// settler lets etcd's client build a transaction, and sends that with Settle.
type settler struct {
	etcdserverpb.KVClient
	job *Job
}

func (s settler) Txn(ctx context.Context, txn *etcdserverpb.TxnRequest, _ ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	j := s.job
	j.committing.Store(true)
	defer j.committing.Store(false)
	request := j.request(&synodpb.Settlement{Outcome: synodpb.Outcome_DONE})
	request.Txn = txn
	response, err := j.settle(ctx, request)
	if err == nil {
		j.settled.Store(true)
		return response.Txn, nil
	}
	if isGone(err) && !errors.Is(err, ErrUnknownOutcome) {
		return nil, fmt.Errorf("%w (%v)", ErrJobLost, err)
	}
	return nil, err
}

// isGone reports whether the job, its group or its queue no longer exists for this worker.
func isGone(err error) bool {
	return code(err) == codes.Aborted || code(err) == codes.NotFound && !isLeaseMissing(err)
}

func (j *Job) request(item *synodpb.Settlement) *synodpb.SettleRequest {
	item.Id, item.Token = j.ID, j.Token
	return &synodpb.SettleRequest{Stream: []byte(j.queue.Name), Group: []byte(j.queue.Group), Items: []*synodpb.Settlement{item}}
}

func (j *Job) settle(ctx context.Context, request *synodpb.SettleRequest) (*synodpb.SettleResponse, error) {
	return write(ctx, j.queue.Client, func(ctx context.Context) (*synodpb.SettleResponse, error) {
		return streams(j.queue.Client).Settle(ctx, request, anySize)
	})
}

// run calls the handler, and settles the job.
func (j *Job) run(ctx context.Context, handler func(context.Context, *Job) error) error {
	if ctx.Err() != nil {
		return j.finish(ctx, &synodpb.Settlement{Outcome: synodpb.Outcome_RELEASE})
	}
	held, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	extending, stopExtending := context.WithCancel(context.WithoutCancel(ctx))
	defer stopExtending()
	if j.timeout > 0 {
		go j.keep(extending, lose)
	}
	failure := handler(held, j)
	switch {
	case j.settled.Load():
		return nil
	case failure == nil:
		return j.finish(ctx, &synodpb.Settlement{Outcome: synodpb.Outcome_DONE})
	case ctx.Err() != nil:
		stopExtending()
		return j.finish(ctx, &synodpb.Settlement{Outcome: synodpb.Outcome_RELEASE})
	}
	stopExtending()
	text := failure.Error()
	text = strings.ToValidUTF8(text[:min(len(text), errorBytesMax)], "?")
	return j.finish(ctx, &synodpb.Settlement{Outcome: synodpb.Outcome_RETRY, Ms: j.queue.Backoff.Milliseconds(), Error: text})
}

// finish goes on for a while after ctx has ended. It succeeds also if the job is no longer this worker's.
func (j *Job) finish(ctx context.Context, item *synodpb.Settlement) error {
	cleanup, cancel := withCleanupTime(ctx)
	defer cancel()
	_, err := j.settle(cleanup, j.request(item))
	if isGone(err) {
		return nil
	}
	return err
}

// extension is the answer to a request that was sent at this time.
type extension struct {
	sent time.Time
	held bool
}

// keep extends the visibility timeout until ctx ends or the job is settled. It calls `lose` if the cluster refuses
// that, or has not confirmed it in time.
func (j *Job) keep(ctx context.Context, lose context.CancelCauseFunc) {
	answers := make(chan extension)
	ticks := time.Tick(j.timeout / extensionsPerTimeout)
	expiry := time.Now().Add(j.timeout)
	for ctx.Err() == nil && !j.settled.Load() {
		lost := false
		select {
		case <-ctx.Done():
		case <-ticks:
			go j.extend(ctx, answers)
		case <-time.After(time.Until(expiry)):
			lost = true
		case answer := <-answers:
			lost = !answer.held && !j.committing.Load()
			if until := answer.sent.Add(j.timeout); answer.held && until.After(expiry) {
				expiry = until
			}
		}
		if lost && !j.settled.Load() {
			lose(ErrJobLost)
			return
		}
	}
}

// extend makes one attempt, and reports only a definite answer.
func (j *Job) extend(ctx context.Context, answers chan<- extension) {
	sent := time.Now()
	// An extension that is under way when the handler returns is completed, because etcd's client logs a cancelled call.
	attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), j.timeout)
	defer cancel()
	response, err := streams(j.queue.Client).Settle(attempt, j.request(&synodpb.Settlement{Outcome: synodpb.Outcome_EXTEND}))
	if err != nil && !isGone(err) {
		return
	}
	select {
	case answers <- extension{sent, len(response.GetSettled()) == 1 && response.Settled[0]}:
	case <-ctx.Done():
	}
}
