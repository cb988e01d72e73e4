package redislock

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	maxIdleLinks = 2 * maxConnections
	linkIdleTime = time.Minute
)

// A coordinator keeps the package's own connections to one server. A pool of go-redis would not do: it sends
// LOCK.QACQUIRE again after an error, and cannot close the connection of a cancelled BLOCK.
type coordinator struct {
	options      redis.Options
	next         *coordinator
	failedProbes atomic.Int64

	mu    sync.Mutex
	idle  []link
	timer *time.Timer
}

// A link is a client that has one connection for life.
type link struct {
	client     *redis.Client
	connection net.Conn
}

func (l link) close() {
	l.client.Close()
	l.connection.Close()
}

func newCoordinator(options redis.Options) *coordinator {
	if options.Addr == "" {
		options.Addr = "localhost:6379"
	}
	if options.Network == "" {
		options.Network = "tcp"
		if strings.HasPrefix(options.Addr, "/") {
			options.Network = "unix"
		}
	}
	if options.Dialer == nil {
		options.Dialer = redis.NewDialer(&redis.Options{DialTimeout: attemptTimeout, TLSConfig: options.TLSConfig})
	}
	options.Protocol = 2 // Without push messages, go-redis never moves a connection.
	options.PoolSize, options.MinIdleConns, options.MaxRetries = 1, 0, -1
	options.ReadTimeout, options.WriteTimeout = -1, -1
	options.ConnMaxIdleTime, options.ConnMaxLifetime = -1, 0
	return &coordinator{options: options}
}

// call sends a command once. When ctx ends it closes the connection, which ends the command on the coordinator.
func (c *coordinator) call(ctx context.Context, request command) result {
	l, err := c.take(ctx)
	if err != nil {
		return result{err: err}
	}
	stop := context.AfterFunc(ctx, func() { l.connection.Close() })
	r := result{sent: time.Now()}
	r.value, r.err = l.client.Do(context.WithoutCancel(ctx), request.onQuorum()...).Result()
	switch isOpen := stop(); {
	case !isOpen:
		l.close()
		return result{err: errNoReply, sent: r.sent}
	case r.err == nil, isNil(r.err), errorCode(r.err) == "NOQUORUM":
		c.put(l)
	default: // An error reply may be to the handshake, after which go-redis closes the connection.
		l.close()
	}
	return r
}

func (c *coordinator) take(ctx context.Context) (link, error) {
	c.mu.Lock()
	if last := len(c.idle) - 1; last >= 0 {
		defer c.mu.Unlock()
		l := c.idle[last]
		c.idle = c.idle[:last]
		return l, nil
	}
	c.mu.Unlock()

	connection, err := c.dial(ctx)
	if err != nil {
		return link{}, err
	}
	options := c.options
	options.Dialer = func(context.Context, string, string) (net.Conn, error) { return connection, nil }
	return link{redis.NewClient(&options), connection}, nil
}

// dial returns when ctx ends, which older versions of go-redis ignore with TLS.
func (c *coordinator) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	connected, failed := make(chan net.Conn), make(chan error, 1)
	go func() {
		connection, err := c.options.Dialer(ctx, c.options.Network, c.options.Addr)
		if err != nil {
			failed <- err
			return
		}
		select {
		case connected <- connection:
		case <-ctx.Done():
			connection.Close()
		}
	}()
	select {
	case connection := <-connected:
		return connection, nil
	case err := <-failed:
		// This deadline is the attempt's, and must not pass for the caller's.
		if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
	case <-ctx.Done():
	}
	return nil, errNoReply
}

func (c *coordinator) put(l link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.idle) == maxIdleLinks {
		l.close()
		return
	}
	c.idle = append(c.idle, l)
	if c.timer == nil {
		c.timer = time.AfterFunc(linkIdleTime, c.closeIdle)
	} else {
		c.timer.Reset(linkIdleTime)
	}
}

func (c *coordinator) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.idle {
		l.close()
	}
	c.idle = nil
}
