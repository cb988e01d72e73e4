// This program lets the conformance suite drive the Go package. clients/conformance/README.md describes its protocol.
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
	"redislock/redislocktest"
)

type request struct {
	ID int
	Op string

	Client, Kind, Host, Password string
	ReplicaReads                 bool `json:"replica_reads"`
	Port                         int
	TLSCA                        string `json:"tls_ca"`

	Key     string
	TTL     int
	Wait    *int
	Keep    *int
	Shared  bool
	Limit   *int
	Permits *int
	Acquire int
	Lock    int

	Pool, Block, Workers, Rounds, Count, Locks int
	Keys                                       []string
	Prefix, Channel, Setting                   string

	Try, Fail       bool
	Reachable       bool
	Renew           *bool
	HoldAtLeast     int  `json:"hold_at_least"`
	HoldAtMost      *int `json:"hold_at_most"`
	FailoverTimeout int  `json:"failover_timeout"`
	Handle          any  // A boolean in an "acquire" request, and the handle's text in a "resume" request.
	Command         string
	Args            []any
	Inspected, Work int
	Ports           []int

	Seed  uint64
	MS    int
	Pause int
	Does  words
	Busy  string

	Listener int
}

// words decodes a JSON list of strings, or a single string.
type words []string

func (w *words) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		*w = words{""}
		return json.Unmarshal(text, &(*w)[0])
	}
	return json.Unmarshal(text, (*[]string)(w))
}

type answer map[string]any

// anyLock has the methods that Lock and MultiLock share.
type anyLock interface {
	Held() bool
	Context() context.Context
	Release(context.Context) error
}

var (
	client      redis.UniversalClient
	locks       *redislock.Locks
	cancels     sync.Map // The cancel function of each acquire request, by request id.
	held        sync.Map // The acquired locks, by the id of their acquire request.
	inspections sync.Map // The results of Inspect, by request id.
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
		r.connect()
		return answer{"ok": true}
	case "acquire":
		return r.acquire(ctx)
	case "cancel":
		cancel, _ := cancels.Load(r.Acquire)
		cancel.(context.CancelFunc)()
		return answer{"ok": true}
	case "release":
		err := r.anyLock().Release(ctx)
		if err != nil && !errors.Is(err, redislock.ErrLost) {
			return outcome(err)
		}
		return answer{"held": err == nil}
	case "cancel_release":
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go r.anyLock().Release(ctx)
		time.Sleep(time.Duration(r.MS) * time.Millisecond)
		return outcome(nil)
	case "lost":
		<-r.anyLock().Context().Done()
		if context.Cause(r.anyLock().Context()) != redislock.ErrLost {
			return nil
		}
		return answer{"lost": true}
	case "held":
		time.Sleep(milliseconds(r.Block))
		return answer{"held": r.anyLock().Context().Err() == nil || r.anyLock().Held()}
	case "extend":
		return outcome(r.lock().Extend(ctx, milliseconds(r.TTL)))
	case "export":
		handle, err := r.lock().Export(ctx)
		return answer{"handle": handle}.unless(err)
	case "resume":
		return r.keep(locks.Resume(ctx, r.Handle.(string)))
	case "reenter":
		return r.keep(r.lock().Reenter())
	case "guard":
		reply, err := r.lock().Guard(ctx, r.Command, r.Keys, r.Args...).Int64()
		return answer{"reply": reply}.unless(err)
	case "inspect":
		return r.inspect(ctx)
	case "force_release":
		info, _ := inspections.Load(r.Inspected)
		released, err := locks.ForceRelease(ctx, info.(redislock.Info).Holders[0])
		return answer{"released": released}.unless(err)
	case "occupy":
		return outcome(memory().Occupy(r.Key))
	case "revoke":
		if err := memory().Revoke(r.Key); err != nil {
			return outcome(err)
		}
		return r.eventsOrOK()
	case "set_reachable":
		memory().SetReachable(r.Reachable)
		return outcome(nil)
	case "held_keys":
		return answer{"keys": memory().HeldKeys()}
	case "observe":
		r.observe()
		return outcome(nil)
	case "events":
		return answer{"events": r.observer().recorded()}
	case "unobserve":
		r.observer().remove()
		return outcome(nil)
	case "run":
		return r.run(ctx)
	case "churn":
		rounds, err := r.churn(ctx)
		return answer{"rounds": rounds}.unless(err)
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
		return r.eventsOrOK()
	case "disconnect":
		err := client.Close()
		client, locks = nil, nil
		return outcome(err)
	}
	panic("unknown request " + r.Op)
}

func (r request) anyLock() anyLock {
	lock, _ := held.Load(r.Lock)
	return lock.(anyLock)
}

func (r request) lock() *redislock.Lock { return r.anyLock().(*redislock.Lock) }

func memory() *redislocktest.MemoryServer { return client.(*redislocktest.MemoryServer) }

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
	if r.Renew != nil && !*r.Renew {
		options = append(options, redislock.Fixed())
	}
	if r.HoldAtLeast != 0 {
		options = append(options, redislock.HoldAtLeast(milliseconds(r.HoldAtLeast)))
	}
	if r.HoldAtMost != nil {
		options = append(options, redislock.HoldAtMost(milliseconds(*r.HoldAtMost)))
	}
	if r.FailoverTimeout != 0 {
		options = append(options, redislock.FailoverTimeout(milliseconds(r.FailoverTimeout)))
	}
	if r.Shared {
		options = append(options, redislock.Shared())
	}
	if r.Limit != nil {
		options = append(options, redislock.Limit(*r.Limit))
	}
	if r.Permits != nil {
		options = append(options, redislock.Permits(*r.Permits))
	}
	return options
}

func (r request) acquireAll(ctx context.Context) answer {
	var lock *redislock.MultiLock
	var err error
	if r.Try {
		lock, _, err = locks.TryAcquireAll(ctx, r.Keys, r.options()...)
	} else {
		lock, err = locks.AcquireAll(ctx, r.Keys, r.options()...)
	}
	if lock == nil {
		return answer{"tokens": nil}.unless(err)
	}
	held.Store(r.ID, lock)
	return answer{"tokens": lock.Tokens()}
}

func (r request) acquire(ctx context.Context) answer {
	if r.Keys != nil {
		return r.acquireAll(ctx)
	}
	if !r.Try {
		return r.keep(locks.Acquire(ctx, r.Key, r.options()...))
	}
	lock, ok, err := locks.TryAcquire(ctx, r.Key, r.options()...)
	if !ok {
		return answer{"token": nil}.unless(err)
	}
	return r.keep(lock, err)
}

func (r request) keep(lock *redislock.Lock, err error) answer {
	if err != nil {
		return outcome(err)
	}
	held.Store(r.ID, lock)
	return answer{"token": lock.Token()}
}

func (r request) run(ctx context.Context) answer {
	result := answer{}
	return result.unless(locks.Run(ctx, r.Key, func(ctx context.Context, _ *redislock.Lock) error {
		select {
		case <-time.After(milliseconds(r.Work)):
		case <-ctx.Done():
			return ctx.Err()
		}
		if r.Fail {
			return errors.New("work failed")
		}
		result["result"] = 42
		return nil
	}, r.options()...))
}

func (r request) inspect(ctx context.Context) answer {
	info, err := locks.Inspect(ctx, r.Key)
	inspections.Store(r.ID, info)
	grants := []answer{}
	for _, holder := range info.Holders {
		grant := answer{"owner": holder.Owner, "token": nil, "ttl": nil}
		if holder.Token != 0 {
			grant["token"] = holder.Token
		}
		if holder.TTL >= 0 {
			grant["ttl"] = holder.TTL.Milliseconds()
		}
		grants = append(grants, grant)
	}
	permits := []int{}
	for _, holder := range info.Holders {
		permits = append(permits, holder.Permits)
	}
	return answer{"locked": info.Locked, "waiters": info.Waiters, "grants": grants, "permits": permits}.unless(err)
}

func (r request) contend(ctx context.Context) answer {
	var inside atomic.Int64
	var workers sync.WaitGroup
	counts := make(chan int64, r.Workers*r.Rounds)
	for range r.Workers {
		workers.Go(func() {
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
		})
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

func (a answer) unless(err error) answer {
	if err != nil {
		return outcome(err)
	}
	return a
}

func outcome(err error) answer {
	switch {
	case err == nil, err == redis.Nil:
		return answer{"ok": true}
	case errors.Is(err, redislock.ErrClosed), errors.Is(err, redis.ErrClosed):
		return answer{"error": "closed"}
	case errors.Is(err, redislock.ErrLost):
		return answer{"error": "lost"}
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

func (r request) connect() {
	switch r.Kind {
	case "quorum":
		var coordinators []*redis.Options
		for _, port := range r.Ports {
			coordinators = append(coordinators, r.clientOptions(port).Simple())
		}
		client = redis.NewClient(coordinators[0])
		locks = redislock.NewQuorum(coordinators...)
		return
	case "memory":
		client = redislocktest.NewMemoryServer()
	case "cluster":
		client = redis.NewClusterClient(r.clientOptions(r.Port).Cluster())
	default:
		client = redis.NewUniversalClient(r.clientOptions(r.Port))
	}
	if r.Client == "traced" {
		client.AddHook(tracer{})
	}
	locks = redislock.New(client)
}

// A tracer passes every command on unchanged, as the hooks of OpenTelemetry and others do.
type tracer struct{}

func (tracer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (tracer) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		_ = cmd.String() // Format the command, as a real tracing hook does for its span.
		return next(ctx, cmd)
	}
}

func (tracer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (r request) clientOptions(port int) *redis.UniversalOptions {
	options := &redis.UniversalOptions{
		Addrs:         []string{fmt.Sprintf("%s:%d", r.Host, port)},
		Password:      r.Password,
		PoolSize:      r.Pool,
		RouteRandomly: r.ReplicaReads,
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
	return options
}
