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

// A listener receives the Pub/Sub notifications for one acquisition's request id.
type listener struct {
	wakeUp chan struct{}
	notice atomic.Pointer[notice] // The grant in the latest notification, or nil if it had none.
}

func newListener() *listener { return &listener{wakeUp: make(chan struct{}, 1)} }

// A subscriber receives the notifications on this session's Pub/Sub channel, and passes each one to the acquisition
// whose request id it contains.
type subscriber struct {
	adapter   adapter
	channel   string
	isPolling atomic.Bool // True from a failure to subscribe until the next success. Waiters poll meanwhile.

	mu           sync.Mutex
	listeners    map[string]*listener
	waiters      int
	cancel       context.CancelFunc // Ends the subscriptions. Nil while the subscriber is stopped.
	idle         *time.Timer
	refusedUntil time.Time
}

func newSubscriber(adapter adapter) *subscriber {
	return &subscriber{adapter: adapter, channel: "redis-lock:" + randomID() + grantSuffix, listeners: map[string]*listener{}}
}

// notifyChannel returns the channel name for the NOTIFY option. While waiters poll, it omits grantSuffix. With the
// suffix, the server may expire a queue entry early and announce that by a notification, which a polling waiter would
// miss.
func (s *subscriber) notifyChannel() string {
	if s.isPolling.Load() {
		return strings.TrimSuffix(s.channel, grantSuffix)
	}
	return s.channel
}

// listen registers l for the notifications about id. Call it before sending the request, because a notification can
// arrive before the reply.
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

// addWaiter counts a waiting acquisition, and subscribes in the background if necessary. The subscription stays open at
// least until the matching removeWaiter.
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

// restart closes the subscriptions and, if any acquisition is waiting, subscribes again on the current primary.
func (s *subscriber) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
	if s.waiters > 0 {
		s.start()
	}
}

// start subscribes in the background, on each server that needs a subscription. The caller must hold s.mu.
func (s *subscriber) start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, subscribe := range s.adapter.publishers() {
		go s.run(ctx, subscribe, time.Until(s.refusedUntil))
	}
}

// stop closes all subscriptions. The caller must hold s.mu.
func (s *subscriber) stop() {
	if s.cancel != nil {
		s.cancel()
		s.cancel = nil
	}
}

// run maintains the subscription on one server. It subscribes after the given pause, and again after each failure for
// as long as any acquisition is waiting.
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
			// Wake the waiters, so that their next request fails with the closed client's error. If only the client of
			// one node or shard was closed, they keep waiting, so subscribe again after a pause.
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

// fallBack switches the waiters to polling after a failure to subscribe, and logs that once. It returns how long to
// wait before subscribing again, which is positive only after the server has refused the subscription.
func (s *subscriber) fallBack(err error) time.Duration {
	s.mu.Lock()
	if !isTransient(err) {
		s.refusedUntil = time.Now().Add(refusedSubscription)
	}
	pause := time.Until(s.refusedUntil)
	s.mu.Unlock()
	if !s.isPolling.Swap(true) {
		s.wakeAll() // The waiters must repeat their requests with the channel name that lacks grantSuffix.
		slog.Warn(fmt.Sprintf("redislock: cannot subscribe, falling back to polling: %v", err))
	}
	return pause
}

// receive subscribes, and delivers notifications until the connection breaks or a PING gets no reply.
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
		case err == nil, isSubscribed && errorCode(err) != "":
			// Any reply shows that the connection is alive, even an error reply to PING.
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
			s.wakeAll() // Notifications sent before the subscription were missed, so the waiters must ask again.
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
