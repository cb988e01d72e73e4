// Locks of Go libraries, as ../python/locks.py has them: main WAY URL.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	bsm "github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"redislock"
)

const key = "bench"

var ctx = context.Background()

// An acquire returns what releases the lock.
type acquire func() (release func() error, err error)

// ways returns the libraries by name. Where one does not wait by itself, it does as its README has it.
func ways(client *redis.Client) map[string]acquire {
	locks := redislock.New(client)
	mutexes := redsync.New(goredis.NewPool(client))
	locker := bsm.New(client)
	return map[string]acquire{
		"package": func() (func() error, error) {
			lock, err := locks.Acquire(ctx, key)
			return func() error { return lock.Release(ctx) }, err
		},
		"redsync": func() (func() error, error) {
			mutex := mutexes.NewMutex(key)
			return func() error { _, err := mutex.Unlock(); return err }, mutex.Lock()
		},
		"redislock": func() (func() error, error) {
			options := &bsm.Options{RetryStrategy: bsm.LinearBackoff(100 * time.Millisecond)}
			lock, err := locker.Obtain(ctx, key, 30*time.Second, options)
			return func() error { return lock.Release(ctx) }, err
		},
	}
}

func main() {
	options, err := redis.ParseURL(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	take := ways(redis.NewClient(options))[os.Args[1]]
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var count, until int64
		if n, _ := fmt.Sscanf(lines.Text(), "%d %d", &count, &until); n == 2 {
			contend(take, count, time.UnixMicro(until))
		}
		start := time.Now()
		for range count {
			release, err := take()
			if err == nil {
				err = release()
			}
			if err != nil {
				log.Fatal(err)
			}
		}
		fmt.Println(time.Since(start).Nanoseconds())
	}
}

// contend lets waiters take the lock in turns until a time. It prints who and when, for each moment at which
// one asks for the lock, gets it, asks again, and so on.
func contend(take acquire, waiters int64, until time.Time) {
	var mu sync.Mutex
	var events strings.Builder
	note := func(waiter int64) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprint(&events, waiter, " ", time.Now().UnixMicro(), " ")
	}
	for waiter := range waiters {
		go func() {
			for {
				note(waiter)
				release, err := take()
				// Some give up after a while. Whoever needs the lock asks again.
				for err != nil {
					release, err = take()
				}
				note(waiter)
				release()
			}
		}()
	}
	time.Sleep(time.Until(until))
	mu.Lock()
	fmt.Println(events.String())
	os.Exit(0)
}
