package redislock

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxPendingEvents    = 1024
	dropWarningInterval = time.Minute
)

type eventListener func(context.Context, Event)

// eventListeners delivers events to the application's listeners. Its zero value has no listeners.
type eventListeners struct {
	// current points to the list of listeners, or is nil if there are none. The list is replaced rather than modified,
	// so reading it needs no mutex.
	current atomic.Pointer[[]*eventListener]

	mu sync.Mutex
	// pending queues the events for background delivery. While it is not empty, a goroutine is delivering pending[0].
	pending         []pendingEvent
	lastDropWarning time.Time
}

type pendingEvent struct {
	ctx   context.Context
	event Event
}

func (s *eventListeners) isEmpty() bool { return s.current.Load() == nil }

func (s *eventListeners) list() []*eventListener {
	if current := s.current.Load(); current != nil {
		return *current
	}
	return nil
}

func (s *eventListeners) add(listener eventListener) (remove func()) {
	if listener == nil {
		panic("redislock: AddListener needs a function, not nil")
	}
	s.change(func(list []*eventListener) []*eventListener { return append(list, &listener) })
	return func() {
		s.change(func(list []*eventListener) []*eventListener {
			return slices.DeleteFunc(list, func(other *eventListener) bool { return other == &listener })
		})
	}
}

// change replaces the list of listeners with an edited copy.
func (s *eventListeners) change(edit func([]*eventListener) []*eventListener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if list := edit(slices.Clone(s.list())); len(list) > 0 {
		s.current.Store(&list)
	} else {
		s.current.Store(nil)
	}
}

// deliver runs the listeners on this goroutine, in the order in which they were added. The calls are deferred, so that
// a listener that calls [runtime.Goexit] does not keep the event from the others.
func (s *eventListeners) deliver(ctx context.Context, e Event) {
	list := s.list()
	for i := len(list) - 1; i >= 0; i-- {
		defer list[i].call(ctx, e)
	}
}

func (listener eventListener) call(ctx context.Context, e Event) {
	defer func() {
		if failure := recover(); failure != nil {
			slog.WarnContext(ctx, fmt.Sprintf("redislock: a lock listener failed: %q", fmt.Sprint(failure)),
				"stack", string(debug.Stack()))
		}
	}()
	listener(ctx, e)
}

// post queues an event for delivery on a background goroutine. It never blocks, and drops the event if the queue is full.
func (s *eventListeners) post(ctx context.Context, e Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case len(s.pending) < maxPendingEvents:
		if s.pending = append(s.pending, pendingEvent{ctx, e}); len(s.pending) == 1 {
			go s.deliverPending(s.pending[0])
		}
	case time.Since(s.lastDropWarning) >= dropWarningInterval:
		s.lastDropWarning = time.Now()
		go slog.Warn(fmt.Sprintf("redislock: lock events were dropped: %d are waiting for a slow listener", maxPendingEvents))
	}
}

// deliverPending delivers the first event of the queue. The next event gets a new goroutine, because a listener may end
// this one with [runtime.Goexit].
func (s *eventListeners) deliverPending(first pendingEvent) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.pending = slices.Delete(s.pending, 0, 1); len(s.pending) > 0 {
			go s.deliverPending(s.pending[0])
		}
	}()
	s.deliver(first.ctx, first.event)
}
