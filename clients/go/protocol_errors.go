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

// These errors say why a lock was not granted or is no longer held. Test for them with [errors.Is].
var (
	// ErrBusy means that the lock was not granted within the time set by [Wait]. The lock may be free, if the
	// server is in its quiet time after a restart or failover.
	ErrBusy = errors.New("redislock: lock was not granted in time")
	// ErrLost means that the lock ended before it was released, so another process may hold it now.
	ErrLost = errors.New("redislock: lock was lost")
	// ErrDeadlock means that the wait would never end, because the lock's holder is this owner or waits for it.
	ErrDeadlock = errors.New("redislock: deadlock")
	// ErrQueueFull means that the server's limit on waiting requests is reached.
	ErrQueueFull = errors.New("redislock: queue is full")
	// ErrClosed means that [Locks.Close] was called. If the Redis client is closed, the error is [redis.ErrClosed]
	// instead.
	ErrClosed = errors.New("redislock: closed")
)

var errNoReply = fmt.Errorf("redislock: no reply from the server, or no free connection: %w", os.ErrDeadlineExceeded)

// unfinishedHandshake returns the error for a timeout while connecting with TLS. A common cause is a port without TLS:
// Redis reads the handshake as the start of a command, and waits for the rest.
func unfinishedHandshake(address string) error {
	return fmt.Errorf("redislock: the TLS handshake with %s did not finish: that port does not use TLS, or the server is "+
		"silent: %w", address, os.ErrDeadlineExceeded)
}

// lastFailure chooses which of two successive errors to report. It prefers the later one, except that a timeout does
// not replace an earlier error, which says more. A later errNoReply is always ignored, so the result may be nil.
func lastFailure(earlier, later error) error {
	if later == nil || later == errNoReply || earlier != nil && errors.Is(later, os.ErrDeadlineExceeded) {
		return earlier
	}
	return later
}

// A fullCoordinator wraps the error from a coordinator that has reached maxclients. The error counts as transient,
// because the next coordinator may accept the connection.
type fullCoordinator struct{ error }

func (e fullCoordinator) Unwrap() error { return e.error }

func isFull(err error) bool { return replyStartsWith(err, "ERR max number of clients") }

func isUnknownCommand(err error) bool { return replyStartsWith(err, "ERR unknown command") }

// replyStartsWith reports whether err is an error reply with this prefix. Later words prove nothing, because a reply
// can quote a key.
func replyStartsWith(err error, prefix string) bool { return strings.HasPrefix(errorText(err), prefix) }

var errUnexpectedReply = errors.New("redislock: unexpected reply")

// isNil reports whether err is a nil reply to a command. go-redis also wraps redis.Nil in its error for a primary that
// Sentinel does not know, and that error does not count.
func isNil(err error) bool {
	return errors.Is(err, redis.Nil) && !strings.Contains(err.Error(), "sentinels")
}

func isClientClosed(err error) bool { return errors.Is(err, redis.ErrClosed) }

// errorCode returns the first word of an error reply, and "" for any other error.
func errorCode(err error) string {
	if err == nil { // Every reply is classified several times, and nearly all are successes.
		return ""
	}
	code, _, _ := strings.Cut(errorText(err), " ")
	return code
}

// errorText returns the server's text of an error reply, and "" for any other error.
func errorText(err error) string {
	reply, isReply := errors.AsType[redis.Error](err)
	if !isReply || errors.Is(err, redis.Nil) {
		return ""
	}
	return reply.Error()
}

// needsLookup reports whether err suggests a failover, so that the client should look up the primary again.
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
		_, isFull := errors.AsType[fullCoordinator](err)
		return isFull
	case "NOQUORUM":
		return !strings.Contains(err.Error(), "lock.quorum-max-ttl allows")
	}
	return needsLookup(err)
}

// ttlRefusal matches the error for a TTL above lock.max-ttl or lock.quorum-max-ttl. The text has to be matched, because
// that error has no code of its own.
var ttlRefusal = regexp.MustCompile(`max-ttl allows: (\d+) ms`)

func isTTLRefusal(err error) bool { return allowedTTL(err) > 0 }

// allowedTTL returns the TTL to try next if err says that the requested TTL is too long, and otherwise 0.
func allowedTTL(err error) time.Duration {
	if !replyStartsWith(err, "ERR ttl ") && errorCode(err) != "NOQUORUM" {
		return 0
	}
	var lowest time.Duration
	// A coordinator's error can quote the limits of several nodes. Use the lowest.
	for _, refusal := range ttlRefusal.FindAllStringSubmatch(err.Error(), -1) {
		limit := milliseconds(parseNumber(refusal[1]))
		lowest = min(limit, cmp.Or(lowest, limit))
	}
	return lowest
}

// explain wraps an error reply that the application can act on, either in an exported error such as ErrDeadlock or with
// advice. It returns other errors unchanged.
func explain(err error) error {
	switch code := errorCode(err); {
	case code == "DEADLOCK":
		return fmt.Errorf("%w: %w", ErrDeadlock, err)
	case code == "QUEUEFULL":
		return fmt.Errorf("%w: %w", ErrQueueFull, err)
	case replyStartsWith(err, "ERR unknown command 'LOCK.Q"):
		return fmt.Errorf("redislock: the redis-lock module is not loaded: a coordinator needs libredis_quorum.so: %w", err)
	case isUnknownCommand(err):
		return fmt.Errorf("redislock: the redis-lock module is not loaded: %w", err)
	}
	return err
}

// withCause combines err, a timeout or a context's error, with the reason why the server could not be reached.
func withCause(err, cause error) error {
	switch {
	case cause == nil:
		return err
	case err == errNoReply: // Drop the words "no reply", which would be wrong for a cause such as a rejected certificate.
		return fmt.Errorf("redislock: %w: %w", os.ErrDeadlineExceeded, cause)
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// withTTL adds the TTL to the error for an expired lease, so that a TTL given in the wrong unit is easy to spot.
func withTTL(err error, ttl time.Duration) error {
	return fmt.Errorf("%w (ttl %d ms)", err, ttl.Milliseconds())
}
