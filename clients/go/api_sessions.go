package redislock

import (
	"reflect"
	"runtime"
	"sync"

	"github.com/redis/go-redis/v9"
)

var (
	sessionsMu sync.Mutex
	sessions   = map[redis.UniversalClient]*session{}
)

// A sessionUse has the finalizer that tells a shared session when one Locks is garbage. The finalizer cannot be on the
// Locks: a listener may refer to them, and Go never collects a cycle that has a finalizer.
type sessionUse struct{ client redis.UniversalClient }

// sharedSession returns the session of a client, so that the bounds also hold for a program that calls New for each
// lock. The session is forgotten when its last user is garbage.
func sharedSession(client redis.UniversalClient) (*session, *sessionUse) {
	if client == nil || !reflect.ValueOf(client).Comparable() {
		return newSession(newAdapter(client)), nil
	}
	sessionsMu.Lock()
	defer sessionsMu.Unlock()
	s := sessions[client]
	if s == nil {
		s = newSession(newAdapter(client))
		sessions[client] = s
	}
	s.users++
	use := &sessionUse{client}
	runtime.SetFinalizer(use, func(use *sessionUse) {
		sessionsMu.Lock()
		defer sessionsMu.Unlock()
		if s.users--; s.users == 0 {
			delete(sessions, use.client)
			s.subscriber.stopIfIdle()
		}
	})
	return s, use
}
