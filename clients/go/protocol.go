package redislock

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// The constants that all packages share. docs/clients.md explains them.
const (
	attemptTimeout      = 2 * time.Second
	grace               = time.Second
	cancellationGrace   = 250 * time.Millisecond
	minBackoff          = 50 * time.Millisecond
	maxBackoff          = time.Second
	maxInFlight         = 256
	maxConnections      = 4
	lookupInterval      = time.Second
	subscriberIdleTime  = 10 * time.Second
	refusedSubscription = 30 * time.Second
)

var errUnexpectedReply = errors.New("redislock: unexpected reply")

// A command is a name, a key, and further arguments.
type command []any

func (c command) key() string    { return c[1].(string) }
func (c command) mayGrant() bool { return c[0] == "LOCK.ACQUIRE" }

// A holder has what every command about one hold repeats.
type holder struct {
	key, owner string
	ttl        time.Duration
}

func (h holder) acquire(id string, mode, queue []any) command {
	c := command{"LOCK.ACQUIRE", h.key, h.owner, h.ttl.Milliseconds(), "REQID", id}
	return append(append(c, mode...), queue...)
}

func (h holder) renew(token int64) command {
	return command{"LOCK.RENEW", h.key, h.owner, h.ttl.Milliseconds(), "TOKEN", token}
}

func (h holder) release(token int64) command {
	return command{"LOCK.RELEASE", h.key, h.owner, "TOKEN", token}
}

func joinQueue(keep time.Duration, channel string) []any {
	return []any{"QUEUE", keep.Milliseconds(), "NOTIFY", channel}
}

var leaveQueue = []any{"QUEUE", 0}

// A result is how one attempt ended.
type result struct {
	value any
	err   error
	sent  time.Time // Zero if the command never left the process.
}

type replyKind int

const (
	granted replyKind = iota + 1
	queued
	busy
	ended
)

// An acquireReply is a decoded reply to LOCK.ACQUIRE.
type acquireReply struct {
	kind  replyKind
	token int64
}

func decodeAcquire(r result) (acquireReply, error) {
	number, isInteger := r.value.(int64)
	switch code := errorCode(r.err); {
	case isNil(r.err), code == "QUIET":
		return acquireReply{kind: busy}, nil
	case code == "ENDED":
		return acquireReply{kind: ended}, nil
	case r.err != nil:
		return acquireReply{}, explain(r.err)
	case !isInteger || number < 0:
		return acquireReply{}, fmt.Errorf("%w: %#v", errUnexpectedReply, r.value)
	case number == 0:
		return acquireReply{kind: queued}, nil
	}
	return acquireReply{kind: granted, token: number}, nil
}

// decodeHeld decodes a reply to LOCK.RENEW or LOCK.RELEASE.
func decodeHeld(r result) (bool, error) {
	number, isInteger := r.value.(int64)
	switch {
	case r.err != nil:
		return false, explain(r.err)
	case !isInteger || number < -1 || number > 1:
		return false, fmt.Errorf("%w: %#v", errUnexpectedReply, r.value)
	}
	return number == 1, nil
}

// isNil recognises a nil reply. Sentinel's nil for an unknown primary, which go-redis wraps, is none.
func isNil(err error) bool {
	return errors.Is(err, redis.Nil) && !strings.Contains(err.Error(), "sentinels")
}

// errorCode returns the first word of an error reply, and "" for any other error.
func errorCode(err error) string {
	var reply redis.Error
	if !errors.As(err, &reply) || errors.Is(err, redis.Nil) {
		return ""
	}
	code, _, _ := strings.Cut(reply.Error(), " ")
	return code
}

// needsLookup reports whether another server may be the primary by now.
func needsLookup(err error) bool {
	switch errorCode(err) {
	case "READONLY", "NOREPLICAS", "MASTERDOWN":
		return true
	case "":
		return err != nil && !isNil(err) && !errors.Is(err, redis.ErrClosed) && !errors.Is(err, errUnexpectedReply)
	}
	return false
}

// isTransient reports whether a retry may succeed.
func isTransient(err error) bool {
	switch errorCode(err) {
	case "LOADING", "BUSY", "CLUSTERDOWN", "TRYAGAIN", "UNBLOCKED", "QUIET", "MOVED", "ASK":
		return true
	}
	return needsLookup(err)
}

// explain tells apart what a caller can act on.
func explain(err error) error {
	switch code := errorCode(err); {
	case code == "DEADLOCK":
		return fmt.Errorf("%w: %w", ErrDeadlock, err)
	case code == "QUEUEFULL":
		return fmt.Errorf("%w: %w", ErrQueueFull, err)
	case code == "ERR" && strings.Contains(err.Error(), "unknown command"):
		return fmt.Errorf("redislock: the redis-lock module is not loaded: %w", err)
	}
	return err
}

// A backoff yields growing pauses. Its zero value starts with the shortest.
type backoff time.Duration

func (b *backoff) next() time.Duration {
	pause := min(max(2*time.Duration(*b), minBackoff), maxBackoff)
	*b = backoff(pause)
	return pause/2 + mathrand.N(pause/2)
}

// randomID returns 32 random hexadecimal digits.
func randomID() string {
	id := make([]byte, 16)
	if _, err := rand.Read(id); err != nil {
		panic(err) // As Go 1.24 and later do. Equal ids would share one grant.
	}
	return hex.EncodeToString(id)
}
