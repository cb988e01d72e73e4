// Package redislocktest keeps locks in memory, so that code that locks can be tested without a server.
package redislocktest

// This package must not import redislock, whose path depends on how an application has added the module.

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

// A MemoryServer takes the place of the client in redislock.New. It refuses guarded writes and all commands that are
// not for locks. It is safe for concurrent use, and needs no closing.
//
// With testing/synctest, create it inside the bubble.
type MemoryServer struct {
	redis.UniversalClient
	hooks []redis.Hook

	mu            sync.Mutex
	table         *table
	isUnreachable bool
	listeners     map[string]func(message string) // By channel.
	timer         *time.Timer
}

// NewMemoryServer returns a server on which all locks are free.
func NewMemoryServer() *MemoryServer {
	s := &MemoryServer{listeners: map[string]func(string){}}
	s.table = newTable(s.publish)
	s.UniversalClient = s.newClient()
	return s
}

// Occupy makes somebody else hold a key exclusively, until [MemoryServer.Revoke]. It fails if the key is held.
func (s *MemoryServer) Occupy(key string) error {
	defer s.enter()()
	if !s.table.occupy(key) {
		return fmt.Errorf("MemoryServer: cannot occupy %q, which is held", key)
	}
	return nil
}

// Revoke ends every hold on a key, and the next waiter gets it. The holders know of their loss when Revoke returns. It
// fails if nobody holds the key.
func (s *MemoryServer) Revoke(key string) error {
	defer s.enter()()
	if !s.table.revoke(key) {
		return fmt.Errorf("MemoryServer: cannot revoke %q, which nobody holds", key)
	}
	return nil
}

// SetReachable(false) makes every request fail as with a refused connection, so that leases expire.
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

// AddHook adds a hook of go-redis, which sees commands before the server does. Call it before the first lock.
func (s *MemoryServer) AddHook(hook redis.Hook) {
	s.hooks = append(s.hooks, hook)
	s.UniversalClient = s.newClient()
}

// OnLockMessage is how package redislock subscribes. Tests have no use for it.
func (s *MemoryServer) OnLockMessage(channel string, deliver func(message string)) {
	defer s.enter()()
	s.listeners[channel] = deliver
}

// OnLockRevoked is how package redislock learns of [MemoryServer.Revoke]. Tests have no use for it.
func (s *MemoryServer) OnLockRevoked(token int64, tell func()) {
	defer s.enter()()
	if h := s.table.holds[token]; h != nil {
		h.onRevoke = append(h.onRevoke, tell)
	} else {
		tell()
	}
}

// enter gives access to the table, as it is at this time, until leave.
func (s *MemoryServer) enter() (leave func()) {
	s.mu.Lock()
	s.table.advance(time.Now())
	return func() {
		defer s.mu.Unlock()
		if s.timer != nil {
			s.timer.Stop()
		}
		// Waiters get a lock whose lease expires, though nobody sends a request.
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

// newClient returns a client whose last hook answers everything, so that it never opens a connection.
func (s *MemoryServer) newClient() *redis.Client {
	// go-redis would look up a host name, which takes time and is fatal in a second bubble of synctest.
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
