package synod

import (
	"context"
	"crypto/rand"
	"strconv"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"synod.invalid/synod/synodpb"
)

const (
	bodyField = "data"
	// By default a stream remembers a repeat ID for 100 s. A later retry could add a duplicate.
	publishTime = 60 * time.Second
)

var (
	producer     = rand.Text()
	lastRepeatID atomic.Uint64
)

// Entry is a message of a topic, or the content of a job.
type Entry struct {
	ID     string
	Body   []byte           // the field "data"
	Fields []*synodpb.Field // all fields, for entries from Redis clients
}

func entryOf(received *synodpb.Entry) Entry {
	entry := Entry{ID: received.GetId(), Fields: received.GetFields()}
	for _, field := range entry.Fields {
		if string(field.Name) == bodyField {
			entry.Body = field.Value
			break
		}
	}
	return entry
}

// publish adds the bodies to the request, and sends it. Their repeat IDs make retries safe.
func publish(ctx context.Context, client *clientv3.Client, request *synodpb.PublishRequest, bodies [][]byte) ([]string, error) {
	if len(bodies) == 0 {
		return nil, nil
	}
	request.Producer = []byte(producer)
	for _, body := range bodies {
		request.Entries = append(request.Entries, &synodpb.Entry{Fields: []*synodpb.Field{{Name: []byte(bodyField), Value: body}}})
		request.RepeatIds = append(request.RepeatIds, strconv.AppendUint(nil, lastRepeatID.Add(1), 36))
	}
	ctx, cancel := context.WithTimeout(ctx, publishTime)
	defer cancel()
	response, err := write(ctx, client, func(ctx context.Context) (*synodpb.PublishResponse, error) {
		return streams(client).Publish(ctx, request)
	})
	return response.GetIds(), err
}
