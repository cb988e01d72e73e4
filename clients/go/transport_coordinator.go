package redislock

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxIdleLinks = 2 * maxConnections
	linkIdleTime = time.Minute
)

// A coordinator keeps the package's own connections to one server.
type coordinator struct {
	dial         dialer
	next         *coordinator
	failedProbes atomic.Int64

	mu    sync.Mutex
	idle  []connection
	timer *time.Timer
}

// call sends a command once. When ctx ends it closes the connection, which ends the command on the coordinator.
func (c *coordinator) call(ctx context.Context, request command) result {
	l, err := c.take(ctx)
	if err != nil {
		return result{err: err}
	}
	sent := time.Now()
	r := l.execute(ctx, request.onQuorum())
	r.sent = sent
	switch {
	case r.err == nil, isNil(r.err), errorCode(r.err) == "NOQUORUM":
		c.put(l)
	default: // An error reply may be to the handshake, after which go-redis closes the connection.
		l.close()
	}
	return r
}

func (c *coordinator) take(ctx context.Context) (connection, error) {
	c.mu.Lock()
	if last := len(c.idle) - 1; last >= 0 {
		defer c.mu.Unlock()
		l := c.idle[last]
		c.idle = c.idle[:last]
		return l, nil
	}
	c.mu.Unlock()
	return c.dial(ctx)
}

func (c *coordinator) put(l connection) {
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
