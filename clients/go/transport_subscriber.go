package redislock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A listener gets the notifications for one id.
type listener struct {
	wakeUp chan struct{}
	notice atomic.Pointer[notice] // The grant in the last message.
}

func newListener() *listener { return &listener{wakeUp: make(chan struct{}, 1)} }

// A subscriber hands the notifications of one channel to the acquisitions that they name.
type subscriber struct {
	adapter   adapter
	channel   string
	isPolling atomic.Bool // From a failure to subscribe until the next success.

	mu           sync.Mutex
	listeners    map[string]*listener
	waiters      int
	cancel       context.CancelFunc // Ends the subscriptions. Nil if there are none.
	idle         *time.Timer
	refusedUntil time.Time
}

func newSubscriber(adapter adapter) *subscriber {
	return &subscriber{adapter: adapter, channel: "redis-lock:" + randomID() + grantSuffix, listeners: map[string]*listener{}}
}

// notifyChannel returns the channel for NOTIFY. A waiter that polls would not hear that its place was cut short, so it
// does not opt in.
func (s *subscriber) notifyChannel() string {
	if s.isPolling.Load() {
		return strings.TrimSuffix(s.channel, grantSuffix)
	}
	return s.channel
}

// listen must precede the request, because a notification can overtake the reply.
func (s *subscriber) listen(id string, l *listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listeners[id] = l
}

func (s *subscriber) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, id)
}

func (s *subscriber) isRunning() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cancel != nil
}

func (s *subscriber) hasWaiters() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiters > 0
}

// addWaiter subscribes in the background, and keeps the subscription until removeWaiter.
func (s *subscriber) addWaiter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters++
	if s.cancel == nil {
		s.start()
	}
}

func (s *subscriber) removeWaiter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters--
	switch {
	case s.waiters > 0:
	case s.idle == nil:
		s.idle = time.AfterFunc(subscriberIdleTime, s.stopIfIdle)
	default:
		s.idle.Reset(subscriberIdleTime)
	}
}

func (s *subscriber) stopIfIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiters == 0 {
		s.stop()
	}
}

// restart moves the subscription to the current primary.
func (s *subscriber) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
	if s.waiters > 0 {
		s.start()
	}
}

// start needs s.mu.
func (s *subscriber) start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, subscribe := range s.adapter.publishers() {
		go s.run(ctx, subscribe, time.Until(s.refusedUntil))
	}
}

// stop needs s.mu.
func (s *subscriber) stop() {
	if s.cancel != nil {
		s.cancel()
		s.cancel = nil
	}
}

// run subscribes after a pause, and again after each failure while somebody waits.
func (s *subscriber) run(ctx context.Context, subscribe publisher, pause time.Duration) {
	var pauses backoff
	for sleep(ctx, pause, nil) {
		began := time.Now()
		wasSubscribed, err := s.receive(ctx, subscribe)
		if wasSubscribed && time.Since(began) > maxBackoff {
			pauses = backoff{}
		}
		pause = pauses.next()
		switch {
		case ctx.Err() != nil:
			return
		case isClientClosed(err):
			// The waiters' next request fails, unless only the client of one node or shard was closed.
			s.wakeAll()
			if sleep(ctx, maxBackoff, nil) {
				s.restart()
			}
			return
		case !wasSubscribed:
			pause = max(pause, s.fallBack(err))
		}
		s.stopIfIdle()
	}
}

// fallBack logs a failure to subscribe, and returns for how long a refusal rules out another attempt.
func (s *subscriber) fallBack(err error) time.Duration {
	s.mu.Lock()
	if !isTransient(err) {
		s.refusedUntil = time.Now().Add(refusedSubscription)
	}
	pause := time.Until(s.refusedUntil)
	s.mu.Unlock()
	if !s.isPolling.Swap(true) {
		s.wakeAll() // The waiters have to name the other channel.
		slog.Warn(fmt.Sprintf("redislock: cannot subscribe, falling back to polling: %v", err))
	}
	return pause
}

// receive passes notifications on until the connection breaks or ignores a PING.
func (s *subscriber) receive(ctx context.Context, subscribe publisher) (isSubscribed bool, err error) {
	subscription, err := subscribe(ctx, s.channel)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, subscription.close)

	expectsReply := true
	for {
		event, err := subscription.receive(ctx)
		switch {
		case err == nil, isSubscribed && errorCode(err) != "": // A refused PING is a sign of life too.
			expectsReply = false
		case errors.Is(err, os.ErrDeadlineExceeded) && !expectsReply:
			if err := subscription.ping(ctx); err != nil {
				return isSubscribed, err
			}
			expectsReply = true
		default:
			return isSubscribed, err
		}
		switch {
		case event.message != "":
			s.deliver(decodeMessage(event.message, time.Now()))
		case event.isConfirmation:
			if !isSubscribed {
				go s.followPrimary(ctx)
			}
			isSubscribed = true
			s.isPolling.Store(false)
			s.wakeAll() // Earlier notifications may be lost.
		}
	}
}

func (s *subscriber) followPrimary(ctx context.Context) {
	for sleep(ctx, attemptTimeout, nil) {
		if s.adapter.hasLeft(ctx, s.channel) && ctx.Err() == nil {
			s.restart()
		}
	}
}

func (s *subscriber) deliver(id string, n *notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if listener := s.listeners[id]; listener != nil {
		listener.notice.Store(n)
		listener.wake()
	}
}

func (s *subscriber) wakeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, listener := range s.listeners {
		listener.wake()
	}
}

func (l *listener) wake() {
	select {
	case l.wakeUp <- struct{}{}:
	default:
	}
}
