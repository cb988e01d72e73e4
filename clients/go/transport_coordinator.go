package redislock

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A coordinator keeps the package's own connections to one server. Each quorum command blocks its connection, so each
// has one request at a time. They are opened on demand, and closed when idle.
type coordinator struct {
	dial                  dialer
	next                  *coordinator
	room                  room
	probes                semaphore
	replies, failedProbes atomic.Int64

	mu    sync.Mutex
	idle  []idleConnection // The oldest first.
	timer *time.Timer
}

type idleConnection struct {
	connection
	expires time.Time
}

// enter waits for room for as long as other requests get replies, and returns nil if none has come within limit. Those
// that fill the room of a silent coordinator may have far more time than this one.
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

// call sends a command once. When ctx ends it closes the connection, which ends the command on the coordinator.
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
	} else { // An error reply may be to the handshake, after which go-redis closes the connection.
		conn.close()
	}
	return r
}

// take prefers the connection that was used last, so that the others can become idle.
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
	if len(c.idle) == quorumConnections { // Those that have waited for a lock come here too.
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
