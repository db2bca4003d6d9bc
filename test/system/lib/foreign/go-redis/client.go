// A job's life through go-redis, whose sentinels are the arguments; once more after a line of input.
// Prints the job, and how many entries were pending, claimed, settled and in the stream.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/redis/go-redis/v9"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func round(c *redis.Client) {
	ctx := context.Background()
	must(c.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Del(ctx, "go")
		p.XGroupCreateMkStream(ctx, "go", "g", "0")
		return p.XAdd(ctx, &redis.XAddArgs{Stream: "go", MaxLen: 9, Approx: true, Values: []string{"data", "job"}}).Err()
	}))
	taken := must(c.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "g", Consumer: "a", Streams: []string{"go", ">"}}).Result())
	job := taken[0].Messages[0]
	// Its parsers refuse any field that they do not know.
	must(c.XRead(ctx, &redis.XReadArgs{Streams: []string{"go", "0"}}).Result())
	must(c.XInfoStreamFull(ctx, "go", 0).Result())
	must(c.XInfoGroups(ctx, "go").Result())
	must(c.XInfoConsumers(ctx, "go", "g").Result())
	must(c.XPendingExt(ctx, &redis.XPendingExtArgs{Stream: "go", Group: "g", Start: "-", End: "+", Count: 9}).Result())
	claimed, _, err := c.XAutoClaim(ctx, &redis.XAutoClaimArgs{Stream: "go", Group: "g", Consumer: "b", Start: "0"}).Result()
	fmt.Println(job.Values["data"], must(c.XPending(ctx, "go", "g").Result()).Count, len(must(claimed, err)),
		must(c.XAck(ctx, "go", "g", job.ID).Result()), must(c.XInfoStream(ctx, "go").Result()).Length)
}

func main() {
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "synod", SentinelAddrs: os.Args[1:]})
	round(c)
	fmt.Scanln()
	round(c)
}
