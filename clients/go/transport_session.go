package redislock

import (
	"sync/atomic"
	"time"
)

// A session holds the state that is shared by all locks of one Redis client or quorum.
type session struct {
	route
	subscriber     *subscriber  // Nil over a quorum.
	keyChecker     *keyChecker  // Nil over a quorum.
	memory         memoryServer // The MemoryServer of a test, or nil for a real server.
	scheduler      *scheduler   // Allocated apart, so that its timer does not keep a dropped Redis client alive.
	ttlLimit       ttlLimit
	hasLoggedQuiet atomic.Bool
	users          int // The number of Locks that share this session. Guarded by sessionsMu.
}

func newSession(adapter adapter) *session {
	subscriber := newSubscriber(adapter)
	s := &session{route: route{transport: newTransport(adapter, subscriber.restart)}, subscriber: subscriber}
	s.keyChecker, s.scheduler = newKeyChecker(s.transport), &scheduler{}
	if adapter, ok := adapter.(*memoryAdapter); ok {
		s.memory = adapter.server
		s.memory.OnLockMessage(subscriber.channel, func(text string) { subscriber.deliver(decodeMessage(text, time.Now())) })
	}
	return s
}

func newQuorumSession(dialers []dialer) *session {
	return &session{route: route{quorum: newQuorum(dialers)}, scheduler: &scheduler{}}
}

// closeIdle closes the connections that the package opened itself and is not using: an idle subscription, or the idle
// connections to coordinators.
func (s *session) closeIdle() {
	if !s.isQuorum() {
		s.subscriber.stopIfIdle()
		return
	}
	for _, c := range s.quorum.coordinators {
		c.closeIdle()
	}
}
