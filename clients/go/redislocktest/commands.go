package redislocktest

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// maxKeep is the default of the server's lock.max-keep.
const maxKeep = time.Minute

// maxPermits is the most permits that the server grants to one request.
const maxPermits = 1000

// An errorReply implements redis.Error, so that it looks like an error reply from a real server.
type errorReply string

func (e errorReply) Error() string { return string(e) }
func (errorReply) RedisError()     {}

func unsupported(what string) error {
	return errorReply(fmt.Sprintf("ERR MemoryServer only keeps locks, and does not support %s: use a real server", what))
}

// A command implements one of the LOCK.* commands that package redislock sends.
type command struct {
	arity int // How many arguments precede the options.
	run   func(t *table, args []string, o options) (any, error)
}

var commands = map[string]*command{
	"lock.acquire": {3, acquire},
	"lock.renew":   {3, renew},
	"lock.release": {2, release},
	"lock.info":    {1, info},
}

type options map[string]string

func execute(t *table, c *command, request []any) (any, error) {
	var words []string
	for _, argument := range request[1:] {
		words = append(words, fmt.Sprint(argument))
	}
	if len(words) < c.arity {
		return nil, errorReply("ERR wrong number of arguments")
	}
	o := options{}
	for rest := words[c.arity:]; len(rest) > 0; rest = rest[1:] {
		switch name := strings.ToUpper(rest[0]); name {
		case "SHARED":
			o[name] = "yes"
		case "REQID", "QUEUE", "NOTIFY", "LIMIT", "PERMITS", "TOKEN":
			if rest = rest[1:]; len(rest) == 0 {
				return nil, errorReply("ERR option " + name + " needs a value")
			}
			if o[name] != "" {
				return nil, errorReply("ERR option " + name + " is given twice")
			}
			o[name] = rest[0]
		default:
			return nil, unsupported("the option " + name)
		}
	}
	return c.run(t, words, o)
}

// number parses an integer argument. It returns 0 if the argument is missing or is not a number.
func number(word string) int64 {
	n, _ := strconv.ParseInt(word, 10, 64)
	return n
}

// duration parses a number of milliseconds. It caps the result at a century, so that it fits in a time.Duration.
func duration(word string) time.Duration {
	return time.Duration(min(number(word), (100*365*24*time.Hour).Milliseconds())) * time.Millisecond
}

const errTTL = errorReply("ERR ttl must be 1 to 2^53 - 1 milliseconds")

func isTTL(word string) bool { return number(word) >= 1 && number(word) < 1<<53 }

func acquire(t *table, args []string, o options) (any, error) {
	r := &request{
		key: args[0], owner: args[1], ttl: duration(args[2]), id: o["REQID"], channel: o["NOTIFY"],
		isShared: o["SHARED"] != "" || o["LIMIT"] != "", limit: number(o["LIMIT"]), permits: number(cmp.Or(o["PERMITS"], "1")),
		keep: duration(o["QUEUE"]), isLast: o["QUEUE"] == "0",
	}
	switch {
	case r.id == "":
		return nil, unsupported("LOCK.ACQUIRE without REQID")
	case r.owner == "" || len(r.owner) > 512:
		return nil, errorReply("ERR owner must be 1 to 512 bytes long")
	case r.owner == "*":
		return nil, errorReply("ERR REQID needs an owner of yours, not '*'")
	case o["SHARED"] != "" && o["LIMIT"] != "":
		return nil, errorReply("ERR SHARED and LIMIT can't be given together")
	case o["LIMIT"] != "" && (r.limit < 1 || r.limit > math.MaxUint32):
		return nil, errorReply("ERR limit must be positive, and below 2^32")
	case o["PERMITS"] != "" && o["LIMIT"] == "":
		return nil, errorReply("ERR PERMITS needs LIMIT")
	case o["PERMITS"] != "" && (r.permits < 1 || r.permits > min(r.limit, maxPermits)):
		return nil, errorReply("ERR permits must be 1 to 1000, and at most the limit")
	case !isTTL(args[2]):
		return nil, errTTL
	case r.keep > maxKeep:
		return nil, errorReply("ERR keep is longer than lock.max-keep allows")
	}
	switch token, outcome := t.acquire(r); outcome {
	case busy:
		return nil, redis.Nil
	case ended:
		return nil, errorReply("ENDED this request is over: its lock was released, or it gave up its place")
	case queueFull:
		return nil, errorReply("QUEUEFULL too many requests of this owner wait for this lock")
	case deadlock:
		return nil, errorReply(fmt.Sprintf("DEADLOCK %q would wait for itself through %q", r.owner, r.key))
	default:
		return token, nil
	}
}

func renew(t *table, args []string, o options) (any, error) {
	if !isTTL(args[2]) {
		return nil, errTTL
	}
	return changeHold(t, args, o, func(h *hold) { t.expireAfter(&h.expires, duration(args[2])) }), nil
}

func release(t *table, args []string, o options) (any, error) {
	return changeHold(t, args, o, t.release), nil
}

// changeHold applies change to the owner's hold and returns 1. If the owner and token match no hold, it returns 0 for a
// held lock and -1 for a free one.
func changeHold(t *table, args []string, o options, change func(*hold)) int64 {
	l := t.locks[args[0]]
	if l == nil {
		return -1
	}
	h := l.holdOf(args[1])
	if h == nil || o["TOKEN"] != "" && number(o["TOKEN"]) != h.token {
		return 0
	}
	change(h)
	return 1
}

func info(t *table, args []string, _ options) (any, error) {
	l := t.locks[args[0]]
	if l == nil {
		return map[any]any{"state": "free", "ttl": int64(-2)}, nil
	}
	mode, longest := "exclusive", int64(-1)
	if l.holds[0].isShared {
		mode = "shared"
	}
	var grants []any
	for _, h := range l.holds {
		ttl := int64(-1)
		if !h.expires.IsZero() {
			ttl = h.expires.Sub(t.now).Milliseconds()
		}
		longest = max(longest, ttl)
		grants = append(grants, map[any]any{"owner": h.owner, "token": h.token, "ttl": ttl, "permits": h.permits})
	}
	return map[any]any{"state": "held", "mode": mode, "ttl": longest, "waiters": int64(len(l.queue)), "grants": grants}, nil
}
