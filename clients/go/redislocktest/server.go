// Package redislocktest provides an in-memory lock server, for testing code that uses package redislock without Redis.
package redislocktest

// This package must not import redislock, because that import path depends on the name under which the application has
// added the module.

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

var errUnreachable = fmt.Errorf("MemoryServer is set to be unreachable: %w", syscall.ECONNREFUSED)

// A MemoryServer keeps locks in memory. Pass it to redislock.New in place of a Redis client. It rejects guarded writes
// and all ordinary Redis commands. It is safe for concurrent use, and need not be closed.
//
// With testing/synctest, create it inside the bubble.
type MemoryServer struct {
	redis.UniversalClient
	hooks []redis.Hook

	mu            sync.Mutex
	table         *table
	isUnreachable bool
	listeners     map[string]func(message string) // The callbacks from OnLockMessage, by channel name.
	timer         *time.Timer
}

// NewMemoryServer returns a server on which all locks are free.
func NewMemoryServer() *MemoryServer {
	s := &MemoryServer{listeners: map[string]func(string){}}
	s.table = newTable(s.publish)
	s.UniversalClient = s.newClient()
	return s
}

// Occupy simulates another process that holds the key exclusively, until [MemoryServer.Revoke] is called. It returns an
// error if the key is already held.
func (s *MemoryServer) Occupy(key string) error {
	defer s.enter()()
	if !s.table.occupy(key) {
		return fmt.Errorf("MemoryServer: cannot occupy %q, which is held", key)
	}
	return nil
}

// Revoke takes the lock away from all its holders, and grants it to the next waiter. By the time Revoke returns, the
// holders' contexts are cancelled, and their listeners have had the event, unless those take over a second. It returns
// an error if the key is not held.
func (s *MemoryServer) Revoke(key string) error {
	waits, wasHeld := s.revoke(key)
	if !wasHeld {
		return fmt.Errorf("MemoryServer: cannot revoke %q, which nobody holds", key)
	}
	// Wait without s.mu, because a listener may use the server.
	for _, wait := range waits {
		wait()
	}
	return nil
}

func (s *MemoryServer) revoke(key string) (waits []func(), wasHeld bool) {
	defer s.enter()()
	if l := s.table.locks[key]; l != nil {
		for _, h := range l.holds {
			waits = append(waits, h.afterRevoke...)
		}
	}
	return waits, s.table.revoke(key)
}

// SetReachable simulates an outage. While reachable is false, every request fails with "connection refused", so leases
// are not renewed and expire.
func (s *MemoryServer) SetReachable(reachable bool) {
	defer s.enter()()
	s.isUnreachable = !reachable
}

// HeldKeys returns the keys that are held now, sorted.
func (s *MemoryServer) HeldKeys() []string {
	defer s.enter()()
	keys := []string{}
	for key := range s.table.locks {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// AddHook adds a go-redis hook, which sees each command before the server does. Call it before acquiring any lock.
func (s *MemoryServer) AddHook(hook redis.Hook) {
	s.hooks = append(s.hooks, hook)
	s.UniversalClient = s.newClient()
}

// OnLockMessage registers a callback for notifications to waiters. It is meant for package redislock, not for tests.
func (s *MemoryServer) OnLockMessage(channel string, deliver func(message string)) {
	defer s.enter()()
	s.listeners[channel] = deliver
}

// OnLockRevoked registers a callback for when [MemoryServer.Revoke] ends the hold with this token. It is meant for
// package redislock, not for tests.
func (s *MemoryServer) OnLockRevoked(token int64, tell func()) {
	defer s.enter()()
	if h := s.table.holds[token]; h != nil {
		h.onRevoke = append(h.onRevoke, tell)
	} else {
		tell()
	}
}

// AfterLockRevoked registers a callback that [MemoryServer.Revoke] runs last, and that may block. It is meant for
// package redislock, not for tests.
func (s *MemoryServer) AfterLockRevoked(token int64, wait func()) {
	defer s.enter()()
	if h := s.table.holds[token]; h != nil {
		h.afterRevoke = append(h.afterRevoke, wait)
	}
}

// enter locks s.mu and expires the holds and waiters that are overdue. The returned function unlocks s.mu.
func (s *MemoryServer) enter() (leave func()) {
	s.mu.Lock()
	s.table.advance(time.Now())
	return func() {
		defer s.mu.Unlock()
		if s.timer != nil {
			s.timer.Stop()
		}
		// Set a timer for the next expiry, so that a waiter gets an expired lock even if no request arrives.
		if s.table.hasWaiters() {
			s.timer = time.AfterFunc(time.Until(s.table.nextExpiry), func() { s.enter()() })
		}
	}
}

func (s *MemoryServer) publish(channel, message string) {
	if deliver := s.listeners[channel]; deliver != nil {
		deliver(message)
	}
}

func (s *MemoryServer) process(_ context.Context, cmd redis.Cmder) error {
	defer s.enter()()
	reply, isGeneric := cmd.(*redis.Cmd)
	run := commands[cmd.Name()]
	switch {
	case run == nil || !isGeneric:
		cmd.SetErr(unsupported(cmd.Name()))
	case s.isUnreachable:
		cmd.SetErr(errUnreachable)
	default:
		value, err := execute(s.table, run, cmd.Args())
		reply.SetVal(value)
		reply.SetErr(err)
	}
	return cmd.Err()
}

// newClient returns a go-redis client whose last hook answers every command, so that the client never opens a
// connection.
func (s *MemoryServer) newClient() *redis.Client {
	// Use an IP address, because go-redis would resolve a host name. That is slow, and crashes the test when it happens
	// in a second testing/synctest bubble.
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Protocol: 2})
	for _, hook := range s.hooks {
		client.AddHook(hook)
	}
	client.AddHook(lastHook(s.process))
	return client
}

type lastHook redis.ProcessHook

func (h lastHook) ProcessHook(redis.ProcessHook) redis.ProcessHook { return redis.ProcessHook(h) }

func (lastHook) DialHook(redis.DialHook) redis.DialHook {
	return func(context.Context, string, string) (net.Conn, error) { return nil, unsupported("connections") }
}

func (lastHook) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		err := unsupported("pipelines")
		for _, cmd := range cmds {
			cmd.SetErr(err)
		}
		return err
	}
}
