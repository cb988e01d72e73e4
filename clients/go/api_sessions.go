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

// A sessionUse belongs to one Locks. Its finalizer decrements the user count of the shared session once that Locks is
// garbage. The finalizer cannot be set on the Locks itself: a listener may refer back to the Locks, and Go does not
// collect a cycle that contains a finalizer.
type sessionUse struct{ client redis.UniversalClient }

// sharedSession returns the session that all Locks of this client share. Sharing keeps the limits on connections and
// requests in force even if a program calls New for each lock. The session is removed when the last of its Locks is
// garbage collected.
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
