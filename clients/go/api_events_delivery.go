package redislock

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// An event is dropped only if alwaysKeptEvents are pending and the oldest has waited for maxEventDelay. A limit on
	// the number alone would also hit a quick listener, when an outage ends thousands of locks at once.
	alwaysKeptEvents    = 1024
	maxEventDelay       = 5 * time.Second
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
	pending []pendingEvent
	// drained is closed when pending next becomes empty.
	drained chan struct{}
	// hasTimedOut is true if a flush has timed out since pending was last empty.
	hasTimedOut     bool
	lastDropWarning time.Time
}

type pendingEvent struct {
	ctx    context.Context
	event  Event
	queued time.Time
	ready  <-chan struct{} // Unless this is nil, the listeners run only after it is closed.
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

// post queues an event for delivery on a background goroutine, once ready is closed. It never blocks, and drops the
// event if the listeners are too far behind.
func (s *eventListeners) post(ctx context.Context, e Event, ready <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch count := len(s.pending); {
	case count < alwaysKeptEvents || time.Since(s.pending[0].queued) < maxEventDelay:
		if s.pending = append(s.pending, pendingEvent{ctx, e, time.Now(), ready}); count == 0 {
			s.drained = make(chan struct{})
			go s.deliverPending(s.pending[0])
		}
	case time.Since(s.lastDropWarning) >= dropWarningInterval:
		s.lastDropWarning = time.Now()
		go slog.Warn(fmt.Sprintf("redislock: lock events were dropped: %d are waiting for a slow listener", count))
	}
}

// deliverPending delivers the first event of the queue. The next event gets a new goroutine, because a listener may end
// this one with [runtime.Goexit].
func (s *eventListeners) deliverPending(first pendingEvent) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pending[0] = pendingEvent{} // Let the event's context be collected.
		if s.pending = s.pending[1:]; len(s.pending) > 0 {
			go s.deliverPending(s.pending[0])
			return
		}
		s.pending, s.hasTimedOut = nil, false
		close(s.drained)
	}()
	if first.ready != nil {
		<-first.ready
	}
	s.deliver(first.ctx, first.event)
}

// flush waits up to timeout for the pending events, and returns how many are left. After a timeout, later calls do not
// wait until the listeners have caught up, so a blocked listener costs only one wait.
func (s *eventListeners) flush(timeout time.Duration) (left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) > 0 && isInBackgroundListener() {
		return len(s.pending) - 1 // A listener cannot wait for its own event, nor for those behind it.
	}
	if drained := s.drained; len(s.pending) > 0 && !s.hasTimedOut {
		s.mu.Unlock()
		sleep(context.Background(), timeout, drained)
		s.mu.Lock()
		if drained != s.drained { // The events that are pending now came after this call.
			return 0
		}
		s.hasTimedOut = len(s.pending) > 0
	}
	return len(s.pending)
}

// isInBackgroundListener reports whether deliverPending is among the callers. It searches the stack, because a
// goroutine has no identity and Close takes no context.
func isInBackgroundListener() bool {
	name := runtime.FuncForPC(reflect.ValueOf((*eventListeners).deliverPending).Pointer()).Name()
	callers := make([]uintptr, 256)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for {
		frame, hasMore := frames.Next()
		if frame.Function == name || !hasMore {
			return frame.Function == name
		}
	}
}

// flushOrWarn is flush for a program that may exit next.
func (s *eventListeners) flushOrWarn(deadline time.Time) {
	if left := s.flush(time.Until(deadline)); left > 0 {
		slog.Warn(fmt.Sprintf("redislock: lock events may be dropped: %d are still waiting for a slow listener", left))
	}
}
