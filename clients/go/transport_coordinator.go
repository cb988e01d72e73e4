package redislock

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A coordinator manages the package's connections to one server that forwards requests to the quorum. A quorum command
// blocks its connection, so each connection carries one request at a time. Connections are opened on demand, and closed
// when idle.
type coordinator struct {
	dial                  dialer
	next                  *coordinator
	room                  room
	probes                semaphore
	replies, failedProbes atomic.Int64

	mu    sync.Mutex
	idle  []idleConnection // Ordered from the longest idle to the most recently used.
	timer *time.Timer
}

type idleConnection struct {
	connection
	expires time.Time
}

// enter waits until the request may use a connection, and returns the function that frees that slot. It returns nil if
// ctx ends, or if the coordinator answers no request at all within limit. Without that check, a request could wait on
// an unresponsive coordinator behind others that have much longer timeouts.
func (c *coordinator) enter(ctx context.Context, p priority, limit time.Duration) (leave func()) {
	admitted, leave := c.room.ask(p)
	for replies := int64(-1); replies != c.replies.Load() && ctx.Err() == nil; {
		replies = c.replies.Load()
		period, cancel := withRunningTimeout(ctx, 0, limit)
		select {
		case <-admitted:
			cancel()
			return leave
		case <-period.Done():
			cancel()
		}
	}
	leave()
	return nil
}

// call sends a command once. If ctx ends first, the connection is closed, which aborts the command on the coordinator.
func (c *coordinator) call(ctx context.Context, request command) result {
	conn, err := c.take(ctx)
	if err != nil {
		return result{err: err}
	}
	sent := time.Now()
	r := conn.execute(ctx, request.onQuorum())
	r.sent = sent
	if !r.isUnanswered() {
		c.replies.Add(1)
	}
	if isFull(r.err) {
		r.err = fullCoordinator{r.err}
	}
	if r.err == nil || isNil(r.err) || errorCode(r.err) == "NOQUORUM" {
		c.put(conn)
	} else {
		// Do not reuse the connection. The error may have come from the handshake, after which go-redis closes the
		// socket.
		conn.close()
	}
	return r
}

// take returns an idle connection, or opens a new one. It prefers the most recently used connection, so that surplus
// ones stay idle and expire.
func (c *coordinator) take(ctx context.Context) (connection, error) {
	c.mu.Lock()
	if last := len(c.idle) - 1; last >= 0 {
		defer c.mu.Unlock()
		conn := c.idle[last].connection
		c.idle = slices.Delete(c.idle, last, last+1)
		return conn, nil
	}
	c.mu.Unlock()
	return c.dial(ctx)
}

func (c *coordinator) put(conn connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Connections used for BLOCK do not count towards the limit, so there can be more than the idle list may keep.
	if len(c.idle) == quorumConnections {
		conn.close()
		return
	}
	c.idle = append(c.idle, idleConnection{conn, time.Now().Add(connectionIdleTime)})
	if c.timer == nil {
		c.timer = time.AfterFunc(connectionIdleTime, c.closeExpired)
	}
}

func (c *coordinator) closeExpired() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.idle) > 0 && time.Until(c.idle[0].expires) <= 0 {
		c.idle[0].close()
		c.idle = slices.Delete(c.idle, 0, 1)
	}
	if len(c.idle) == 0 {
		c.timer = nil
	} else {
		c.timer.Reset(time.Until(c.idle[0].expires))
	}
}

func (c *coordinator) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle {
		conn.close()
	}
	c.idle = nil
}
