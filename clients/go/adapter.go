package redislock

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// An adapter hides the differences between the clients of go-redis.
type adapter interface {
	// limits returns how many connections of a server to borrow, and how many requests of a kind to send on each.
	// A batch size of 1 rules out pipelines.
	limits() (connections, batchSize int)
	// serverOf names the server that probably has a key, without I/O.
	serverOf(key string) string
	// execute sends commands over one connection. It may outlast ctx, which go-redis ignores while it reads.
	execute(ctx context.Context, commands []command) []result
	// mayRedirect reports false for a client that is known to follow no MOVED or ASK.
	mayRedirect() bool
	// lookUpPrimary starts to refresh the client's view of its servers.
	lookUpPrimary()
	// publishers returns a way to subscribe on each server that needs a subscription of its own.
	publishers() []publisher
	// hasLeft reports whether commands go to another server than the subscription to a channel.
	hasLeft(ctx context.Context, channel string) bool
	// unconnected returns the options for the server of a key if the client has no connection to it, or else nil.
	unconnected(key string) *redis.Options
}

// newAdapter goes by methods, so that it also recognises a client that is embedded in a type of the application.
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
	poolSize int // Zero if unknown.

	// A pipeline has other hooks than Do, and one context for all commands. A hook may change keys, for example by a
	// tenant's prefix, so a pipeline could lock another key.
	hasHooks    atomic.Bool
	hasOwnHooks func() bool // Those of the client itself, as opposed to its nodes.
}

func (a *clientAdapter) mayChangeKeys() bool { return a.hasHooks.Load() || a.hasOwnHooks() }

// noteHooks looks at a node of the client. Hooks can be added at any time, and never removed.
func (a *clientAdapter) noteHooks(client redis.UniversalClient) {
	if !a.hasHooks.Load() && mayHaveHooks(client) {
		a.hasHooks.Store(true)
	}
}

func (a *clientAdapter) limits() (connections, batchSize int) {
	poolSize := a.poolSize
	if poolSize <= 0 {
		poolSize = 10 * runtime.GOMAXPROCS(0) // The default of go-redis.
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

// go-redis itself follows Sentinel's announcements, and drops a connection after a timeout or READONLY.
func (*clientAdapter) lookUpPrimary() {}

func (a *clientAdapter) publishers() []publisher { return []publisher{publisherOf(a.client)} }

// When Sentinel announces a new primary, newer versions of go-redis move commands without any error, and leave
// subscriptions behind.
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
		// Versions of go-redis differ in which commands of a pipeline get its error: trust a value first.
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

// arguments copies a command, because hooks change arguments in place and a retry needs the original.
func arguments(c command) []any { return append([]any(nil), c...) }

func (a *clientAdapter) unconnected(string) *redis.Options { return optionsIfUnconnected(a.client) }

func optionsIfUnconnected(client redis.UniversalClient) *redis.Options {
	if single, ok := client.(singleClient); ok && client.PoolStats().TotalConns == 0 {
		return single.Options()
	}
	return nil
}

// tryToConnect reports why a connection fails, or nil. Before that it reports a handshake that hangs, since callers may
// not wait for its timeout.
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

// endedContext keeps a call of go-redis from doing I/O.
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
