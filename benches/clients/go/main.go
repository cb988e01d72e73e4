// Runs rounds with the Go libraries. ../workers.py describes the input and the output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
	"golang.org/x/sys/unix"

	"redislock"
)

var ctx = context.Background()

type acquire func(key string) (release func() error, err error)

var libraries = map[string]func(address string) acquire{
	"redis-lock": func(address string) acquire {
		locks := redislock.New(redis.NewClient(&redis.Options{Addr: address}))
		return func(key string) (func() error, error) {
			lock, err := locks.Acquire(ctx, key)
			return func() error { return lock.Release(ctx) }, err
		}
	},
	"redsync": func(address string) acquire {
		mutexes := redsync.New(goredis.NewPool(redis.NewClient(&redis.Options{Addr: address})))
		return func(key string) (func() error, error) {
			mutex := mutexes.NewMutex(key)
			err := mutex.Lock()
			var taken *redsync.ErrTaken
			for errors.Is(err, redsync.ErrFailed) || errors.As(err, &taken) {
				err = mutex.Lock()
			}
			return func() error { _, err := mutex.Unlock(); return err }, err
		}
	},
	"rueidislock": func(address string) acquire {
		// Its README asks for one key on a single server. NoLoopTracking, which it also suggests,
		// leaves waiters asleep under contention.
		locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
			ClientOption: rueidis.ClientOption{InitAddress: []string{address}},
			KeyMajority:  1,
		})
		check(err)
		return func(key string) (func() error, error) {
			_, release, err := locker.WithContext(ctx, key)
			return func() error { release(); return nil }, err
		}
	},
}

type round struct {
	key                          string
	clients, hold, end, deadline int64

	mu       sync.Mutex
	Times    [][]int64 `json:"times"`
	Failures int       `json:"failures"`
}

func (r *round) note(client int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Times[client] = append(r.Times[client], now())
}

func (r *round) contend(lock acquire, client int) error {
	for {
		r.note(client)
		release, err := lock(r.key)
		if err != nil {
			return err
		}
		r.note(client)
		time.Sleep(time.Duration(r.hold) * time.Microsecond)
		r.note(client)
		if err := release(); err != nil || now() >= r.end {
			return err
		}
	}
}

func (r *round) run(lock acquire) {
	r.Times = make([][]int64, r.clients)
	done := make(chan error, r.clients)
	for client := range r.Times {
		r.Times[client] = []int64{}
		go func() { done <- r.contend(lock, client) }()
	}
	timeout := time.After(time.Duration(r.deadline-now()) * time.Microsecond)
	for range r.clients {
		select {
		case err := <-done:
			if err != nil {
				log.Print(err)
				r.Failures++
			}
		case <-timeout:
			return
		}
	}
}

// now reads the clock directly, because package time does not expose its monotonic reading.
func now() int64 {
	var reading unix.Timespec
	check(unix.ClockGettime(unix.CLOCK_MONOTONIC, &reading))
	return reading.Nano() / 1000
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	opened := map[string]acquire{}
	for {
		var name, port string
		var r round
		_, err := fmt.Scanln(&name, &port, &r.key, &r.clients, &r.hold, &r.end, &r.deadline)
		if err == io.EOF {
			return
		}
		check(err)
		if opened[name+port] == nil {
			opened[name+port] = libraries[name]("127.0.0.1:" + port)
		}
		r.run(opened[name+port])
		r.mu.Lock()
		check(json.NewEncoder(os.Stdout).Encode(&r))
		r.mu.Unlock()
	}
}
