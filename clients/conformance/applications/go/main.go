package main

import (
	"context"
	"log"
	"os"

	"github.com/redis/go-redis/v9"

	"redislock"
)

func main() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Getenv("PORT")})
	lock, err := redislock.New(client).Acquire(ctx, "k")
	if err != nil {
		log.Fatal(err)
	}
	if err := lock.Release(ctx); err != nil {
		log.Fatal(err)
	}
}
