// go-redis for sentinel_clients_test.py, which describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func repeat(what string, call func() error) {
	for {
		if err := call(); err != nil && err != redis.Nil {
			fmt.Printf("failed %s: %v\n", what, err)
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func main() {
	ctx, stream, number, last := context.Background(), os.Args[1], 0, "0"
	// With the default timeout and retries, a frozen sentinel holds up every call for 40 s or more.
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: os.Args[2], SentinelAddrs: os.Args[3:],
		ReadTimeout: 2 * time.Second, MaxRetries: -1})
	go repeat("read", func() error {
		found, err := client.XRead(ctx, &redis.XReadArgs{Streams: []string{stream, last}, Block: time.Second}).Result()
		for _, one := range found {
			for _, entry := range one.Messages {
				fmt.Println("read", entry.Values["n"])
				last = entry.ID
			}
		}
		return err
	})
	repeat("write", func() error {
		number++
		err := client.XAdd(ctx, &redis.XAddArgs{Stream: stream, Values: []any{"n", number}}).Err()
		if err == nil {
			fmt.Println("acked", number)
			time.Sleep(50 * time.Millisecond)
		}
		return err
	})
}
