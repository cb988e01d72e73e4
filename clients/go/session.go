package redislock

import (
	"context"
	"reflect"
	"runtime"
	"sync"

	"github.com/redis/go-redis/v9"
)

// A session has what all locks of one Redis client or quorum share.
type session struct {
	route
	subscriber *subscriber // Nil over a quorum.
	scheduler  scheduler
	users      int // Guarded by sessionsMu.
}

var (
	sessionsMu sync.Mutex
	sessions   = map[redis.UniversalClient]*session{}
)

func newSession(client redis.UniversalClient) *session {
	adapter := newAdapter(client)
	subscriber := newSubscriber(adapter)
	return &session{route: route{transport: newTransport(adapter, subscriber.restart)}, subscriber: subscriber}
}

// An acquirer carries out one call of Acquire.
type acquirer interface {
	// run returns when there is an outcome, ctx ends, or the wait and the grace are over.
	run(ctx context.Context) (*grant, error)
	// withdraw must follow, unless the caller takes a grant.
	withdraw(ctx context.Context)
	lastCause() error
}

func (s *session) newAcquirer(settings settings) acquirer {
	if s.isQuorum() {
		return &quorumAcquisition{settings: settings, route: s.route}
	}
	return newAcquisition(s, settings)
}

// closeIdle closes the package's own connections that nobody needs now.
func (s *session) closeIdle() {
	if !s.isQuorum() {
		s.subscriber.stopIfIdle()
		return
	}
	for _, c := range s.quorum.coordinators {
		c.closeIdle()
	}
}

// sharedSession returns the session of a client, so that the bounds also hold for a program that calls New for each
// lock. The session is forgotten when its last user is garbage.
func sharedSession(client redis.UniversalClient, user *Locks) *session {
	if client == nil || !reflect.ValueOf(client).Comparable() {
		return newSession(client)
	}
	sessionsMu.Lock()
	defer sessionsMu.Unlock()
	s := sessions[client]
	if s == nil {
		s = newSession(client)
		sessions[client] = s
	}
	s.users++
	runtime.SetFinalizer(user, func(*Locks) {
		sessionsMu.Lock()
		defer sessionsMu.Unlock()
		if s.users--; s.users == 0 {
			delete(sessions, client)
			s.subscriber.stopIfIdle()
		}
	})
	return s
}
