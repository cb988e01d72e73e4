// The driver of this package for the conformance suite: clients/conformance/README.md describes it.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

type request struct {
	ID int
	Op string

	Kind, Host, Password string
	Port                 int
	TLSCA                string `json:"tls_ca"`

	Key     string
	TTL     int
	Wait    *int
	Keep    *int
	Shared  bool
	Limit   *int
	Acquire int
	Lock    int

	Pool, Block, Workers, Rounds, Count, Locks int
	Keys                                       []string
	Prefix, Channel, Setting                   string
}

type answer map[string]any

var (
	client  redis.UniversalClient
	locks   *redislock.Locks
	cancels sync.Map // of acquires, by their id
	held    sync.Map // locks, by the id of their acquire
)

func main() {
	answers := make(chan answer)
	go func() {
		out := json.NewEncoder(os.Stdout)
		for answer := range answers {
			out.Encode(answer)
		}
	}()
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		var r request
		if err := json.Unmarshal(in.Bytes(), &r); err != nil {
			log.Fatal(err)
		}
		if r.Op == "exit" {
			locks.Close()
			client.Close()
			return
		}
		ctx := context.Background()
		if r.Op == "acquire" {
			var cancel context.CancelFunc
			ctx, cancel = context.WithCancel(ctx)
			cancels.Store(r.ID, cancel)
		}
		go func() {
			if answer := r.perform(ctx); answer != nil {
				answer["id"] = r.ID
				answers <- answer
			}
		}()
	}
}

func (r request) perform(ctx context.Context) answer {
	switch r.Op {
	case "connect":
		client = r.client()
		locks = redislock.New(client)
		return answer{"ok": true}
	case "acquire":
		return r.acquire(ctx)
	case "cancel":
		cancel, _ := cancels.Load(r.Acquire)
		cancel.(context.CancelFunc)()
		return answer{"ok": true}
	case "release":
		err := r.lock().Release(ctx)
		if err != nil && !errors.Is(err, redislock.ErrLost) {
			log.Print(err)
		}
		return answer{"held": err == nil}
	case "lost":
		<-r.lock().Context().Done()
		if context.Cause(r.lock().Context()) != redislock.ErrLost {
			return nil
		}
		return answer{"lost": true}
	case "held":
		time.Sleep(milliseconds(r.Block))
		return answer{"held": r.lock().Context().Err() == nil || r.lock().Held()}
	case "contend":
		return r.contend(ctx)
	case "nest":
		return outcome(r.nest(ctx))
	case "hold_many":
		return outcome(r.holdMany(ctx))
	case "release_many":
		return r.releaseMany(ctx)
	case "get":
		return outcome(client.Get(ctx, r.Key).Err())
	case "blpop":
		return outcome(client.BLPop(ctx, time.Minute, r.Key).Err())
	case "listen":
		return answer{"message": (<-client.Subscribe(ctx, r.Channel).Channel()).Payload}
	case "misconfigure":
		option := redislock.TTL
		if r.Setting == "keep" {
			option = redislock.Keep
		}
		_, err := locks.Acquire(ctx, "k", option(time.Microsecond))
		return outcome(err)
	case "close":
		if err := locks.Close(); err != nil {
			log.Print(err)
		}
		return outcome(nil)
	case "disconnect":
		err := client.Close()
		client, locks = nil, nil
		return outcome(err)
	}
	panic("unknown request " + r.Op)
}

func (r request) lock() *redislock.Lock {
	lock, _ := held.Load(r.Lock)
	return lock.(*redislock.Lock)
}

func (r request) options() (options []redislock.Option) {
	if r.TTL != 0 {
		options = append(options, redislock.TTL(milliseconds(r.TTL)))
	}
	if r.Wait != nil {
		options = append(options, redislock.Wait(milliseconds(*r.Wait)))
	}
	if r.Keep != nil {
		options = append(options, redislock.Keep(milliseconds(*r.Keep)))
	}
	if r.Shared {
		options = append(options, redislock.Shared())
	}
	if r.Limit != nil {
		options = append(options, redislock.Limit(*r.Limit))
	}
	return options
}

func (r request) acquire(ctx context.Context) answer {
	lock, err := locks.Acquire(ctx, r.Key, r.options()...)
	if err != nil {
		return outcome(err)
	}
	held.Store(r.ID, lock)
	return answer{"token": lock.Token()}
}

func (r request) contend(ctx context.Context) answer {
	var inside atomic.Int64
	var workers sync.WaitGroup
	counts := make(chan int64, r.Workers*r.Rounds)
	for range r.Workers {
		workers.Add(1)
		go func() {
			defer workers.Done()
			for range r.Rounds {
				lock, err := locks.Acquire(ctx, r.Key)
				if err != nil {
					log.Print(err)
					return
				}
				counts <- inside.Add(1)
				time.Sleep(5 * time.Millisecond)
				inside.Add(-1)
				lock.Release(ctx)
			}
		}()
	}
	workers.Wait()
	close(counts)
	entered, most := len(counts), int64(0)
	for count := range counts {
		most = max(most, count)
	}
	return answer{"entered": entered, "most_inside": most}
}

func (r request) nest(ctx context.Context) error {
	options := append(r.options(), redislock.Owner(fmt.Sprint(os.Getpid(), ":", r.ID)))
	for _, key := range r.Keys {
		lock, err := locks.Acquire(ctx, key, options...)
		if err != nil {
			return err
		}
		defer lock.Release(ctx)
	}
	return nil
}

func (r request) holdMany(ctx context.Context) (err error) {
	many := make([]*redislock.Lock, r.Count)
	for i := range many {
		if many[i], err = locks.Acquire(ctx, fmt.Sprint(r.Prefix, i), r.options()...); err != nil {
			return err
		}
	}
	held.Store(r.ID, many)
	return nil
}

func (r request) releaseMany(ctx context.Context) answer {
	many, _ := held.LoadAndDelete(r.Locks)
	count := 0
	for _, lock := range many.([]*redislock.Lock) {
		if lock.Release(ctx) == nil {
			count++
		}
	}
	return answer{"held": count}
}

func outcome(err error) answer {
	switch {
	case err == nil, err == redis.Nil:
		return answer{"ok": true}
	case errors.Is(err, redislock.ErrClosed), errors.Is(err, redis.ErrClosed):
		return answer{"error": "closed"}
	case errors.Is(err, context.Canceled):
		return answer{"error": "cancelled"}
	case errors.Is(err, redislock.ErrBusy):
		return answer{"error": "busy"}
	case errors.Is(err, redislock.ErrDeadlock):
		return answer{"error": "deadlock"}
	case errors.Is(err, redislock.ErrQueueFull):
		return answer{"error": "queue-full"}
	}
	return answer{"error": "other", "text": err.Error()}
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func (r request) client() redis.UniversalClient {
	options := &redis.UniversalOptions{
		Addrs:    []string{fmt.Sprintf("%s:%d", r.Host, r.Port)},
		Password: r.Password,
		PoolSize: r.Pool,
	}
	if r.Kind == "sentinel" {
		options.MasterName = "main"
	}
	if r.TLSCA != "" {
		certificate, err := os.ReadFile(r.TLSCA)
		if err != nil {
			log.Fatal(err)
		}
		authorities := x509.NewCertPool()
		authorities.AppendCertsFromPEM(certificate)
		options.TLSConfig = &tls.Config{RootCAs: authorities}
	}
	if r.Kind == "cluster" {
		return redis.NewClusterClient(options.Cluster())
	}
	return redis.NewUniversalClient(options)
}
