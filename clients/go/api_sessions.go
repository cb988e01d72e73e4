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

// sharedSession returns the session of a client, so that the bounds also hold for a program that calls New for each
// lock. The session is forgotten when its last user is garbage.
func sharedSession(client redis.UniversalClient, user *Locks) *session {
	if client == nil || !reflect.ValueOf(client).Comparable() {
		return newSession(newAdapter(client))
	}
	sessionsMu.Lock()
	defer sessionsMu.Unlock()
	s := sessions[client]
	if s == nil {
		s = newSession(newAdapter(client))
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
