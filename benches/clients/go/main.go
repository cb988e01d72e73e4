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
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	bsm "github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
	"golang.org/x/sys/unix"

	"redislock"
)

const (
	// For the locks that have no default lease.
	lease     = 30 * time.Second
	quorumTTL = 6 * time.Second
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
	"quorum": func(address string) acquire {
		locks := redislock.NewQuorum(&redis.Options{Addr: address})
		return func(key string) (func() error, error) {
			lock, err := locks.Acquire(ctx, key, redislock.TTL(quorumTTL))
			return func() error { return lock.Release(ctx) }, err
		}
	},
	"bare-commands": func(address string) acquire {
		client := redis.NewClient(&redis.Options{Addr: address})
		var ids atomic.Int64
		return func(key string) (func() error, error) {
			id := "1000000000000" + strconv.FormatInt(1e18+ids.Add(1), 10)
			token, err := client.Do(ctx, "LOCK.ACQUIRE", key, id, lease.Milliseconds(), "REQID", id).Int64()
			return func() error {
				reply, err := client.Do(ctx, "LOCK.RELEASE", key, id, "TOKEN", token).Int64()
				if err == nil && reply != 1 {
					return errors.New("the lock was lost")
				}
				return err
			}, err
		}
	},
	"bsm/redislock": func(address string) acquire {
		locks := bsm.New(redis.NewClient(&redis.Options{Addr: address}))
		// It waits only if it is told how. This is the shorter interval of its examples.
		options := &bsm.Options{RetryStrategy: bsm.LinearBackoff(100 * time.Millisecond)}
		return func(key string) (func() error, error) {
			lock, err := locks.Obtain(ctx, key, lease, options)
			for errors.Is(err, bsm.ErrNotObtained) {
				lock, err = locks.Obtain(ctx, key, lease, options)
			}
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
	moment := now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Times[client] = append(r.Times[client], moment)
}

func (r *round) contend(lock acquire, client int) error {
	key := strings.ReplaceAll(r.key, "#", strconv.Itoa(client))
	for {
		r.note(client)
		release, err := lock(key)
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
