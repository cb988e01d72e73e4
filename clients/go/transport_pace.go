package redislock

import (
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// A paceMonitor warns when the renewals for one server or quorum wait too long for a connection.
//
// Renewals also wait during an outage, which is no overload. So the monitor measures a wait in service time: each reply
// adds the time since the previous reply, but at most twice the previous round trip. Service time follows the clock while
// the connections are busy and replies keep coming, and an outage of any length adds only two round trips.
type paceMonitor struct {
	mu            sync.Mutex
	serviceTime   time.Duration
	lastReply     time.Time
	lastRoundTrip time.Duration
	silentUntil   time.Time // One TTL after the last late renewal. No further warning is logged before this time.
}

// observe records the result of a request that was sent at the given time. A transient error does not count as a reply.
func (m *paceMonitor) observe(sent time.Time, err error) {
	if isTransient(err) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.serviceTime += min(now.Sub(m.lastReply), 2*m.lastRoundTrip)
	m.lastReply, m.lastRoundTrip = now, now.Sub(sent)
}

// watch logs the warning if a renewal waits for a sixth of its ttl, which is half of the time between two renewals. Call
// stop when the renewal gets a connection or gives up. A timer makes the check, because a renewal far back in the queue
// may get no connection before its lease expires.
func (m *paceMonitor) watch(ttl time.Duration) (stop func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	began, lateAt, isStopped := time.Now(), m.serviceTime+ttl/6, false
	var timer *time.Timer
	timer = time.AfterFunc(ttl/6, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		switch {
		case isStopped:
		case m.serviceTime < lateAt:
			timer.Reset(max(ttl/12, minBackoff))
		default:
			m.warn(time.Since(began), ttl)
		}
	})
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		isStopped = true
		timer.Stop()
	}
}

// warn logs on another goroutine, so that a slow log handler delays no renewal. The caller must hold m.mu.
func (m *paceMonitor) warn(waited, ttl time.Duration) {
	now := time.Now()
	if now.After(m.silentUntil) {
		go slog.Warn(fmt.Sprintf("redislock: renewals are falling behind, locks may be lost: one has waited %v for a "+
			"connection. Hold fewer locks, or raise their TTL", waited.Round(time.Millisecond)))
	}
	m.silentUntil = now.Add(ttl)
}
