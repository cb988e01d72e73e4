package redislock

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// The constants that all packages share. docs/contributing/clients.md explains them.
const (
	attemptTimeout      = 2 * time.Second
	grace               = time.Second
	cancellationGrace   = 250 * time.Millisecond
	minBackoff          = 50 * time.Millisecond
	maxBackoff          = time.Second
	maxInFlight         = 256
	maxConnections      = 4
	quorumConnections   = 64 // To each coordinator, apart from those that wait for a lock.
	reservedConnections = 16 // So many of them are kept for renewals and releases.
	connectionIdleTime  = 10 * time.Second
	ttlLimitMemory      = time.Minute
	minGuessedTTL       = time.Second
	lookupInterval      = time.Second
	subscriberIdleTime  = 10 * time.Second
	refusedSubscription = 30 * time.Second
	claimDelay          = 100 * time.Millisecond
	minQuorumTimeout    = 100 * time.Millisecond
)

// An opening connection that is cut short sooner than this says nothing about the server.
const slowHandshake = 100 * time.Millisecond

// grantSuffix asks the server to put the grant into the message, and to watch the waiter's connection.
const grantSuffix = "+grant"

const forever = time.Duration(math.MaxInt64)

// maxTime is over a century, and leaves room for sums.
const maxTime = forever / 2

// A command is a name, a key, and further arguments.
type command []any

func (c command) key() string    { return c[1].(string) }
func (c command) mayGrant() bool { return c[0] == "LOCK.ACQUIRE" }

// isConfirmedBy reports whether a reply can only come from the server that had the hold.
func (c command) isConfirmedBy(r result) bool {
	if c[0] == "LOCK.GUARD" {
		return r.err == nil || isNil(r.err)
	}
	held, _ := decodeHeld(r)
	return held && !c.mayGrant()
}

// onQuorum returns the coordinator's command for that of a server.
func (c command) onQuorum() command {
	return append(command{strings.Replace(c[0].(string), "LOCK.", "LOCK.Q", 1)}, c[1:]...)
}

// A holder has what every command about one hold repeats.
type holder struct {
	key, owner   string
	ttl, minHold time.Duration
	maxHold      time.Duration // Zero if there is none.
	isFixed      bool
	followsLimit bool // The caller has set no ttl, and the lease is renewed: a shorter one serves as well.
}

func (h holder) acquire(id string, mode, queue []any) command {
	c := command{"LOCK.ACQUIRE", h.key, h.owner, h.ttl.Milliseconds(), "REQID", id}
	return append(append(c, mode...), queue...)
}

func (h holder) renew(token *countedToken, length time.Duration) command {
	return command{"LOCK.RENEW", h.key, h.owner, length.Milliseconds(), "TOKEN", token}
}

// release ends any grant of the owner if the token is 0.
func (h holder) release(token int64) command {
	if token == 0 {
		return command{"LOCK.RELEASE", h.key, h.owner}
	}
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

	wasRefused bool // The adapter knows that the command never left.
}

// isUnanswered reports whether the command may have taken effect, or still may, without a reply.
func (r result) isUnanswered() bool {
	return !r.sent.IsZero() && r.err != nil && !isNil(r.err) && errorCode(r.err) == ""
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

// decodeQuorumGrant decodes a reply to LOCK.QACQUIRE other than nil.
func decodeQuorumGrant(r result) (token int64, validity time.Duration, err error) {
	if r.err != nil {
		return 0, 0, explain(r.err)
	}
	if pair, _ := r.value.([]any); len(pair) == 2 {
		token, _ := pair[0].(int64)
		if validity, ok := pair[1].(int64); ok && token > 0 && validity >= 0 {
			return token, milliseconds(validity), nil
		}
	}
	return 0, 0, fmt.Errorf("%w: %#v", errUnexpectedReply, r.value)
}

// A notice is a grant in a message.
type notice struct {
	token   int64
	span    time.Duration // From the start of the place to the end of the unclaimed grant.
	arrived time.Time
}

// decodeMessage returns a request id and a grant. No grant means "ask again".
func decodeMessage(text string, arrived time.Time) (id string, n *notice) {
	words := strings.SplitN(text, " ", 4)
	if len(words) >= 3 {
		if token, span := parseNumber(words[1]), parseNumber(words[2]); token > 0 && span >= 0 {
			n = &notice{token, milliseconds(span), arrived}
		}
	}
	return words[0], n
}

// parseNumber returns -1 for anything but a decimal number below 2^53.
func parseNumber(text string) int64 {
	number, err := strconv.ParseUint(text, 10, 53)
	if err != nil {
		return -1
	}
	return int64(number)
}

func milliseconds(count int64) time.Duration {
	return time.Duration(min(count, maxTime.Milliseconds())) * time.Millisecond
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

// randomID returns 32 random hexadecimal digits.
func randomID() string {
	id := make([]byte, 16)
	if _, err := rand.Read(id); err != nil {
		panic(err) // As Go 1.24 and later do. Equal ids would share one grant.
	}
	return hex.EncodeToString(id)
}
