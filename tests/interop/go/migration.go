package main

import (
	"context"
	"errors"
	"log"

	"github.com/redis/go-redis/v9"
)

// migrate runs the code of docs/reference/migrating.md: old and new programs work at the same time, and no piece of
// their work is lost.
func migrate() {
	const orders = 10
	ways := []func(string) error{shipWithRedsync, shipWithBSM, shipWithPackage}
	done := make(chan error)
	for _, way := range ways {
		go func() {
			var err error
			for range orders {
				err = errors.Join(err, way("orders"))
			}
			done <- err
		}()
	}
	for range ways {
		if err := <-done; err != nil {
			log.Fatal(err)
		}
	}
	if shipped, err := client.GetDel(ctx, "shipped").Int(); shipped != orders*len(ways) {
		log.Fatal("shipped: ", shipped, err)
	}
}

// ship loses an order that somebody else ships meanwhile.
func ship(ctx context.Context, _ string) error {
	shipped, err := client.Get(ctx, "shipped").Int()
	if err != nil && err != redis.Nil {
		return err
	}
	return client.Set(ctx, "shipped", shipped+1, 0).Err()
}
