package redislock

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// An adapter hides the differences between the client types of go-redis.
type adapter interface {
	// limits returns how many connections per server the package may borrow, and the batch size. One pipeline carries
	// up to batchSize renewals and up to batchSize other requests. A batch size of 1 turns pipelining off.
	limits() (connections, batchSize int)
	// serverOf returns the name of the server that probably stores the key. It does no I/O.
	serverOf(key string) string
	// execute sends commands over one connection. It may return after ctx has ended, because go-redis ignores the
	// context while it reads a reply.
	execute(ctx context.Context, commands []command) []result
	// mayRedirect reports whether the client might follow a cluster's MOVED or ASK redirections.
	mayRedirect() bool
	// lookUpPrimary makes the client refresh its view of which servers are primaries, without waiting for the result.
	lookUpPrimary()
	// publishers returns one function for each server on which the package has to subscribe to notifications.
	publishers() []publisher
	// hasLeft reports whether the client now sends commands to a different server than the one on which the package is
	// subscribed to channel, as happens after a failover.
	hasLeft(ctx context.Context, channel string) bool
	// unconnected returns the connection options for the key's server if the client has no open connection to that
	// server. Otherwise it returns nil.
	unconnected(key string) *redis.Options
}

// newAdapter picks the adapter by the client's methods rather than its concrete type, so that it also recognises a
// go-redis client that is embedded in an application's own type.
func newAdapter(client redis.UniversalClient) adapter {
	base := &clientAdapter{client: client, hasOwnHooks: hookDetector(client)}
	switch client := client.(type) {
	case memoryServer:
		return &memoryAdapter{base, client}
	case ringClient:
		base.poolSize = client.Options().PoolSize
		return newRingAdapter(base, client)
	case clusterClient:
		base.poolSize = client.Options().PoolSize
		return &clusterAdapter{clientAdapter: base, cluster: client}
	case singleClient:
		base.poolSize = client.Options().PoolSize
	}
	return withDirect(base)
}

type singleClient interface{ Options() *redis.Options }

// A clientAdapter serves a client with one primary.
type clientAdapter struct {
	client   redis.UniversalClient
	poolSize int // The size of the client's connection pool, or zero if it is unknown.

	// hasHooks is set once a node of the client is seen to have hooks. A client with hooks gets no pipelines. A hook
	// may rewrite keys, for example with a tenant's prefix from the context. A pipeline runs different hooks than Do,
	// with one context for all commands, so it could lock the wrong key.
	hasHooks    atomic.Bool
	hasOwnHooks func() bool // Reports whether the client itself, rather than one of its nodes, may have hooks.
}

func (a *clientAdapter) mayChangeKeys() bool { return a.hasHooks.Load() || a.hasOwnHooks() }

// noteHooks sets hasHooks if the given node of a cluster or Ring may have hooks. The flag is never cleared, because
// go-redis can add hooks at any time but cannot remove them.
func (a *clientAdapter) noteHooks(client redis.UniversalClient) {
	if !a.hasHooks.Load() && mayHaveHooks(client) {
		a.hasHooks.Store(true)
	}
}

func (a *clientAdapter) limits() (connections, batchSize int) {
	poolSize := a.poolSize
	if poolSize <= 0 {
		poolSize = 10 * runtime.GOMAXPROCS(0) // This is the default pool size of go-redis.
	}
	half := max(poolSize/2, 1)
	if a.mayChangeKeys() {
		return min(half, maxInFlight), 1
	}
	connections = min(half, maxConnections)
	return connections, maxInFlight / connections
}

func (*clientAdapter) serverOf(string) string { return "" }

func (a *clientAdapter) mayRedirect() bool {
	switch a.client.(type) {
	case singleClient, ringClient:
		return false
	}
	return true
}

// lookUpPrimary has nothing to do here: go-redis follows Sentinel's announcements by itself, and drops a connection
// after a timeout or a READONLY error.
func (*clientAdapter) lookUpPrimary() {}

func (a *clientAdapter) publishers() []publisher { return []publisher{publisherOf(a.client)} }

// hasLeft asks the current primary whether it has the subscription. When Sentinel announces a new primary, newer
// versions of go-redis send commands there without reporting an error, but leave subscriptions on the old server.
func (a *clientAdapter) hasLeft(ctx context.Context, channel string) bool {
	client, ok := a.client.(singleClient)
	return ok && followsSentinel(client.Options()) && lacksSubscriber(ctx, a.client, channel)
}

func lacksSubscriber(ctx context.Context, client redis.UniversalClient, channel string) bool {
	subscribers, err := client.PubSubNumSub(ctx, channel).Result()
	return err == nil && subscribers[channel] == 0
}

func (a *clientAdapter) execute(ctx context.Context, commands []command) []result {
	if len(commands) != 1 {
		return a.executePipeline(ctx, commands)
	}
	reply := a.client.Do(ctx, arguments(commands[0])...)
	return []result{{value: reply.Val(), err: reply.Err()}}
}

func (a *clientAdapter) executePipeline(ctx context.Context, commands []command) []result {
	results := make([]result, len(commands))
	pipeline := a.client.Pipeline()
	replies := make([]*redis.Cmd, len(commands))
	for i, c := range commands {
		replies[i] = pipeline.Do(ctx, arguments(c)...)
	}
	_, err := pipeline.Exec(ctx)
	for i, reply := range replies {
		// Versions of go-redis differ in which commands of a failed pipeline get the error. So if a command has a
		// value, use that value and ignore any error.
		switch {
		case reply.Val() != nil:
			results[i].value = reply.Val()
		case reply.Err() != nil:
			results[i].err = reply.Err()
		case err != nil && !isNil(err):
			results[i].err = err
		default:
			results[i].err = errNoReply
		}
	}
	return results
}

// growStack is for the start of a new goroutine that will call go-redis. Such a stack would otherwise double several
// times deep inside go-redis, where moving all its frames costs more than the command itself.
//
//go:noinline
func growStack() {
	var frame [12 << 10]byte // The runtime rounds this up to 16 KiB, the largest stack that it caches.
	runtime.KeepAlive(&frame)
}

// arguments returns a copy of a command, because hooks may change arguments in place and a retry needs the original.
func arguments(c command) []any { return append([]any(nil), c...) }

func (a *clientAdapter) unconnected(string) *redis.Options { return optionsIfUnconnected(a.client) }

func optionsIfUnconnected(client redis.UniversalClient) *redis.Options {
	if single, ok := client.(singleClient); ok && client.PoolStats().TotalConns == 0 {
		return single.Options()
	}
	return nil
}

// tryToConnect opens a test connection, and calls report with the error, or with nil on success. A timeout is not
// reported. If connecting with TLS is slow, report is called early with that finding, because callers may give up
// before the dial times out.
func tryToConnect(options *redis.Options, report func(error)) {
	if options.TLSConfig != nil {
		defer time.AfterFunc(slowHandshake, func() { report(unfinishedHandshake(options.Addr)) }).Stop()
	}
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()
	switch connection, err := options.Dialer(ctx, options.Network, options.Addr); {
	case err == nil:
		connection.Close()
		report(nil)
	case ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded):
		report(err)
	}
}

// endedContext is already cancelled. Passing it to go-redis makes a call return without doing any I/O.
var endedContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func failures(count int, err error) []result {
	results := make([]result, count)
	for i := range results {
		results[i].err = err
	}
	return results
}
