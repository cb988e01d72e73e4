package redislock

import (
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// A paceMonitor warns when the renewals for one server or quorum wait too long for a connection.
//
// Renewals also wait during an outage, which must not cause this warning. The monitor therefore measures waits in
// serviceTime, a clock that advances only when replies arrive. Each reply adds the time since the previous reply, but
// at most twice the previous round trip. That clock keeps up with real time while the connections are busy and replies
// keep coming, but an outage of any length adds only two round trips.
type paceMonitor struct {
	mu            sync.Mutex
	serviceTime   time.Duration
	lastReply     time.Time
	lastRoundTrip time.Duration
	silentUntil   time.Time // Repeated warnings are suppressed until this time, one TTL after the last late renewal.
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

// watch starts timing a renewal that waits for a connection. It logs the warning if the wait reaches ttl/6, which is
// half of the renewal interval. Call stop when the renewal gets a connection or gives up. The check runs on a timer,
// because a renewal far back in the queue may get no connection before its lease expires.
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

// warn logs that renewals are falling behind, unless that was reported recently. It logs on another goroutine, so that
// a slow log handler delays no renewal. The caller must hold m.mu.
func (m *paceMonitor) warn(waited, ttl time.Duration) {
	now := time.Now()
	if now.After(m.silentUntil) {
		go slog.Warn(fmt.Sprintf("redislock: renewals are falling behind, locks may be lost: one has waited %v for a "+
			"connection. Hold fewer locks, or raise their TTL", waited.Round(time.Millisecond)))
	}
	m.silentUntil = now.Add(ttl)
}
