package redislock

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Why a lock was not granted, or is not held any more, for [errors.Is].
var (
	// ErrBusy: the time to wait is over.
	ErrBusy = errors.New("redislock: lock is busy")
	// ErrLost: the lease ended before the release.
	ErrLost = errors.New("redislock: lock was lost")
	// ErrDeadlock: the holder waits for a lock of this owner.
	ErrDeadlock = errors.New("redislock: deadlock")
	// ErrQueueFull: the server lets nobody else wait.
	ErrQueueFull = errors.New("redislock: queue is full")
	// ErrClosed: [Locks.Close] was called. A closed Redis client gives [redis.ErrClosed].
	ErrClosed = errors.New("redislock: closed")
)

var errNoReply = fmt.Errorf("redislock: no reply from the server, or no free connection: %w", os.ErrDeadlineExceeded)

// unfinishedHandshake names a timeout while connecting by TLS. A plain port takes a handshake for the beginning of a
// command, and waits for the rest.
func unfinishedHandshake(address string) error {
	return fmt.Errorf("redislock: the TLS handshake with %s did not finish: that port does not use TLS, or the server is "+
		"silent: %w", address, os.ErrDeadlineExceeded)
}

// lastFailure returns which of two errors to report, if any. A timeout hides no earlier failure.
func lastFailure(earlier, later error) error {
	if later == nil || later == errNoReply || earlier != nil && errors.Is(later, os.ErrDeadlineExceeded) {
		return earlier
	}
	return later
}

// A fullCoordinator is the refusal of a coordinator that has reached maxclients. The next one may have room.
type fullCoordinator struct{ error }

func (e fullCoordinator) Unwrap() error { return e.error }

func isFull(err error) bool {
	return errorCode(err) == "ERR" && strings.Contains(err.Error(), "ERR max number of clients")
}

func isUnknownCommand(err error) bool {
	return errorCode(err) == "ERR" && strings.Contains(err.Error(), "unknown command")
}

var errUnexpectedReply = errors.New("redislock: unexpected reply")

// isNil recognises a nil reply. Sentinel's nil for an unknown primary, which go-redis wraps, is none.
func isNil(err error) bool {
	return errors.Is(err, redis.Nil) && !strings.Contains(err.Error(), "sentinels")
}

func isClientClosed(err error) bool { return errors.Is(err, redis.ErrClosed) }

// errorCode returns the first word of an error reply, and "" for any other error.
func errorCode(err error) string {
	if err == nil { // Before reply is allocated.
		return ""
	}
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
		return err != nil && !isNil(err) && !isClientClosed(err) && !errors.Is(err, errUnexpectedReply)
	}
	return false
}

// isTransient reports whether a retry may succeed.
func isTransient(err error) bool {
	switch errorCode(err) {
	case "LOADING", "BUSY", "CLUSTERDOWN", "TRYAGAIN", "UNBLOCKED", "QUIET", "MOVED", "ASK":
		return true
	case "ERR":
		return errors.As(err, &fullCoordinator{})
	case "NOQUORUM":
		return !ttlRefusal.MatchString(err.Error())
	}
	return needsLookup(err)
}

// The refusals of lock.max-ttl and lock.quorum-max-ttl have no code of their own.
var ttlRefusal = regexp.MustCompile(`max-ttl allows(?:: (\d+) ms)?`)

func isTTLRefusal(err error) bool { return allowedTTL(err, holder{}) > 0 }

// allowedTTL returns the longest lease to ask for if the server refused the ttl as too long, and otherwise 0. Older
// modules do not name their limit, so it is approached by halves.
func allowedTTL(err error, h holder) time.Duration {
	if code := errorCode(err); code != "ERR" && code != "NOQUORUM" {
		return 0
	}
	var lowest time.Duration
	for _, refusal := range ttlRefusal.FindAllStringSubmatch(err.Error(), -1) { // A coordinator quotes several nodes.
		limit := milliseconds(parseNumber(refusal[1]))
		if limit <= 0 {
			limit = max((h.ttl / 2).Truncate(time.Millisecond), minGuessedTTL, h.minHold)
		}
		lowest = min(limit, cmp.Or(lowest, limit))
	}
	return lowest
}

// explain tells apart what a caller can act on.
func explain(err error) error {
	switch code := errorCode(err); {
	case code == "DEADLOCK":
		return fmt.Errorf("%w: %w", ErrDeadlock, err)
	case code == "QUEUEFULL":
		return fmt.Errorf("%w: %w", ErrQueueFull, err)
	case code == "ERR" && strings.Contains(err.Error(), "unknown command 'LOCK.Q"):
		return fmt.Errorf("redislock: the redis-lock module is not loaded: a coordinator needs libredis_quorum.so: %w", err)
	case code == "ERR" && strings.Contains(err.Error(), "unknown option 'PERMITS'"):
		return fmt.Errorf("redislock: to take several permits, upgrade the redis-lock module to 0.1.7 or later: %w", err)
	case isUnknownCommand(err):
		return fmt.Errorf("redislock: the redis-lock module is not loaded: %w", err)
	}
	return err
}

// withCause adds to a timeout, or to the error of a context, why the server was out of reach.
func withCause(err, cause error) error {
	switch {
	case cause == nil:
		return err
	case err == errNoReply: // A refused certificate is no silence.
		return fmt.Errorf("redislock: %w: %w", os.ErrDeadlineExceeded, cause)
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// withTTL adds the length of an expired lease, which reveals a TTL in the wrong unit.
func withTTL(err error, ttl time.Duration) error {
	return fmt.Errorf("%w (ttl %d ms)", err, ttl.Milliseconds())
}
