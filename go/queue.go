package synod

import (
	"cmp"
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"synod.invalid/synod/synodpb"
)

const endTakeInterval = 50 * time.Millisecond

// Queue keeps each job until a worker has finished it. `synod queue set` sets its visibility timeout and its limits.
type Queue struct {
	Client   *clientv3.Client
	Name     string
	Group    string        // of consumers that share the jobs; default: "workers"
	Consumer string        // default: "HOST pid N"
	Backoff  time.Duration // before a failed job is delivered again; default: 1 s
}

// Push adds all bodies as jobs, or none, and returns their IDs. A missing queue is created. It retries for at most
// 60 s, without adding duplicates.
func (q Queue) Push(ctx context.Context, bodies ...[]byte) ([]string, error) {
	return publish(ctx, q.Client, &synodpb.PublishRequest{Stream: []byte(q.Name), Queue: true}, bodies)
}

// Work runs the handler for one job after another, and extends each job's visibility timeout meanwhile. Call it from
// several goroutines to run jobs concurrently.
//
// If the handler returns nil, the job is acknowledged. If it returns an error, the text is stored with the job, which
// is retried or becomes a dead letter. The handler's context ends with the cause [ErrJobLost] when another worker may
// have the job.
//
// Work returns nil after ctx has ended. It first gives back a job that is on its way or whose handler was interrupted,
// and that delivery does not count. It returns an error only if retrying cannot help, such as for a missing permission.
func (q Queue) Work(ctx context.Context, handler func(context.Context, *Job) error) error {
	q.Group = cmp.Or(q.Group, "workers")
	q.Consumer = cmp.Or(q.Consumer, processName())
	q.Backoff = cmp.Or(q.Backoff, time.Second)
	var pause backoff
	for ctx.Err() == nil {
		delivery, err := q.take(ctx)
		if delivery != nil {
			pause = backoff{}
			err = newJob(q, delivery).run(ctx, handler)
		}
		// The group may have its most pending jobs, or the store may be full until jobs are settled.
		if err != nil && (isTransient(err) || code(err) == codes.ResourceExhausted) {
			err = pause.wait(ctx, q.Client)
		}
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("synod: queue %s: %w", q.Name, err)
		}
	}
	return nil
}

// take waits for a job, and may return none. When ctx ends it asks the member to end the wait, because a job would be
// lost with the answer to a cancelled call.
func (q Queue) take(ctx context.Context) (*synodpb.Delivery, error) {
	request := &synodpb.TakeRequest{Streams: [][]byte{[]byte(q.Name)}, Group: []byte(q.Group), Consumer: []byte(q.Consumer)}
	taking, cancel := withCleanupTime(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		// etcd's client uses the members in turn, so one of these calls reaches the member that has the Take.
		for taking.Err() == nil {
			go q.endTake(request)
			time.Sleep(endTakeInterval)
		}
	})
	defer stop()
	response, err := streams(q.Client).Take(taking, request, anySize)
	if len(response.GetDeliveries()) == 0 {
		return nil, err
	}
	return response.Deliveries[0], nil
}

// endTake ignores a failure, because take repeats it until the wait has ended.
func (q Queue) endTake(request *synodpb.TakeRequest) {
	ctx, cancel := context.WithTimeout(q.Client.Ctx(), cleanupTime)
	defer cancel()
	_, _ = streams(q.Client).EndTake(ctx, request)
}
