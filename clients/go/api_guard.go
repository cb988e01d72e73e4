package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Guard runs a command only if the server still has this grant, in one step. Otherwise its error is [ErrLost]. The
// keys follow the name, and the other arguments follow the keys, except that MSET and MSETNX pair each key with one
// argument. In a cluster or Ring, give the keys the hash tag of the lock.
//
// After a timeout or a broken connection the command may have run. It is not sent again, except by a client that may be
// a cluster's, which retries it like any other command.
func (l *Lock) Guard(ctx context.Context, name string, keys []string, args ...any) *redis.Cmd {
	c, err := l.guardCommand(name, keys, args)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return redis.NewCmdResult(nil, err)
	}

	// Not through the transport: in its pipelines, a slow command or a bad argument would hit renewals.
	attempt, cancel := context.WithTimeout(l.lease.ctx, attemptTimeout)
	defer cancel()
	done := make(chan result, 1)
	go func() { done <- l.lease.session.transport.adapter.execute(attempt, []command{c})[0] }()
	var r result
	select {
	case r = <-done:
	case <-attempt.Done():
		r.err = errNoReply
	case <-ctx.Done():
		r.err = ctx.Err()
	}
	if errorCode(r.err) == "NOTHELD" {
		l.lease.deny()
		r.err = ErrLost
	}
	return redis.NewCmdResult(r.value, r.err)
}

func (l *Lock) guardCommand(name string, keys []string, args []any) (command, error) {
	switch {
	case l.lease.session.isQuorum():
		return nil, fmt.Errorf("redislock: %w: a quorum cannot guard a write", errors.ErrUnsupported)
	case !l.Held():
		return nil, ErrLost
	}
	takesPairs := strings.EqualFold(name, "MSET") || strings.EqualFold(name, "MSETNX")
	if takesPairs && len(keys) != len(args) {
		return nil, fmt.Errorf("redislock: %s needs one value for each key, not %d for %d", name, len(args), len(keys))
	}
	adapter, lockKey := l.lease.session.transport.adapter, l.lease.term.key
	_, isRing := adapter.(*ringAdapter)
	// A redirection writes the command again too, so only clients that follow none can be held to one write.
	c := command{"LOCK.GUARD", lockKey, &countedToken{value: l.Token(), onlyOnce: !adapter.mayRedirect()}, name}
	for i, key := range keys {
		// The lock's shard would accept the key, and the Ring would look for it on another.
		if isRing && hashTag(key) != hashTag(lockKey) {
			return nil, fmt.Errorf("redislock: in a Ring, key %q needs the hash tag of lock %q", key, lockKey)
		}
		c = append(c, key)
		if takesPairs {
			c = append(c, args[i])
		}
	}
	for _, arg := range args {
		// go-redis would send nanoseconds, which makes "EX", time.Second last 31 years.
		if duration, ok := arg.(time.Duration); ok {
			return nil, fmt.Errorf("redislock: Guard needs a number in the command's unit, not the Duration %v", duration)
		}
	}
	if takesPairs {
		return c, nil
	}
	return append(c, args...), nil
}
