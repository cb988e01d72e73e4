// What a fleet member with redsync or with bsm/redislock does, told by lines on its input: see ../fleets.py.
// With "migrate" it runs the code of docs/reference/migrating.md.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

var (
	ctx    = context.Background()
	client = redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Getenv("REDIS_PORT")})
)

// A library holds one lock at a time. Its methods return false when somebody else has it.
type library interface {
	try(key string, ttl time.Duration) (bool, error)
	wait(key string, ttl time.Duration) (bool, error)
	extend(ttl time.Duration) (bool, error)
	release() (bool, error)
}

func main() {
	if os.Args[1] == "migrate" {
		migrate()
		return
	}
	member := map[string]library{
		"redsync":   &withRedsync{locks: redsync.New(goredis.NewPool(client))},
		"redislock": &withRedislock{locks: redislock.New(client)},
	}[os.Args[1]]
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var action, key string
		var millis int
		if _, err := fmt.Sscan(lines.Text(), &action, &key, &millis); err != nil {
			log.Fatal(err)
		}
		ttl := time.Duration(millis) * time.Millisecond
		var done bool
		var err error
		switch action {
		case "try":
			done, err = member.try(key, ttl)
		case "wait":
			done, err = member.wait(key, ttl)
		case "extend":
			done, err = member.extend(ttl)
		case "release":
			done, err = member.release()
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(map[bool]string{true: "yes", false: "no"}[done])
	}
}

type withRedsync struct {
	locks *redsync.Redsync
	mutex *redsync.Mutex
}

func (w *withRedsync) try(key string, ttl time.Duration) (bool, error) {
	w.mutex = w.locks.NewMutex(key, redsync.WithExpiry(ttl))
	return unlessTaken(w.mutex.TryLock())
}

func (w *withRedsync) wait(key string, ttl time.Duration) (bool, error) {
	w.mutex = w.locks.NewMutex(key, redsync.WithExpiry(ttl))
	return unlessTaken(w.mutex.Lock())
}

func (w *withRedsync) extend(ttl time.Duration) (bool, error) {
	w.mutex = w.locks.NewMutex(w.mutex.Name(), redsync.WithExpiry(ttl), redsync.WithValue(w.mutex.Value()))
	return w.mutex.Extend()
}

func (w *withRedsync) release() (bool, error) {
	_, err := w.mutex.Unlock()
	return unlessTaken(err)
}

func unlessTaken(err error) (bool, error) {
	var taken *redsync.ErrTaken
	if errors.As(err, &taken) || errors.Is(err, redsync.ErrLockAlreadyExpired) {
		return false, nil
	}
	return err == nil, err
}

type withRedislock struct {
	locks *redislock.Client
	lock  *redislock.Lock
}

func (w *withRedislock) try(key string, ttl time.Duration) (bool, error) {
	return w.obtain(key, ttl, redislock.NoRetry())
}

func (w *withRedislock) wait(key string, ttl time.Duration) (bool, error) {
	return w.obtain(key, ttl, redislock.LinearBackoff(100*time.Millisecond))
}

func (w *withRedislock) obtain(key string, ttl time.Duration, retry redislock.RetryStrategy) (bool, error) {
	lock, err := w.locks.Obtain(ctx, key, ttl, &redislock.Options{RetryStrategy: retry})
	w.lock = lock
	return unlessNot(redislock.ErrNotObtained, err)
}

func (w *withRedislock) extend(ttl time.Duration) (bool, error) {
	return unlessNot(redislock.ErrNotObtained, w.lock.Refresh(ctx, ttl, nil))
}

func (w *withRedislock) release() (bool, error) {
	return unlessNot(redislock.ErrLockNotHeld, w.lock.Release(ctx))
}

func unlessNot(refusal, err error) (bool, error) {
	if errors.Is(err, refusal) {
		return false, nil
	}
	return err == nil, err
}
