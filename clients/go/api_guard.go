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

// Guard runs a Redis command only if this lock is still held on the server. The check and the command are one atomic
// step. If the lock is not held, the result's error is [ErrLost]. The command is sent as name, keys and then args,
// except that MSET and MSETNX pair each key with one argument. In a cluster or Ring, give the keys the hash tag of the
// lock.
//
// After a timeout or a broken connection the command may have run, so Guard does not send it again. The exception is a
// cluster client, or a wrapper that may hide one: go-redis then retries it like any other command.
func (l *Lock) Guard(ctx context.Context, name string, keys []string, args ...any) *redis.Cmd {
	c, err := l.guardCommand(name, keys, args)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return redis.NewCmdResult(nil, err)
	}

	// Bypass the transport, which pipelines requests together with renewals. A slow command or a bad argument could
	// delay those renewals or make them fail.
	attempt, cancel := context.WithTimeout(l.lease.ctx, attemptTimeout)
	defer cancel()
	done := make(chan result, 1)
	go func() {
		growStack()
		done <- l.lease.session.transport.adapter.execute(attempt, []command{c})[0]
	}()
	var r result
	select {
	case r = <-done:
	case <-attempt.Done():
		r.err = errNoReply
	case <-ctx.Done():
		r.err = ctx.Err()
	}
	switch errorCode(r.err) {
	case "NOTHELD":
		l.lease.deny()
		r.err = ErrLost
	case "RESTARTED":
		l.lease.denyBecause(errRestarted)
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
	// onlyOnce stops go-redis from resending the command. It must be off for a client that may follow a cluster's
	// redirections, because following one also resends the command.
	c := command{"LOCK.GUARD", lockKey, &countedToken{value: l.Token(), onlyOnce: !adapter.mayRedirect()}, name}
	for i, key := range keys {
		// The command runs on the lock's shard. A key with another hash tag would be written there, while the Ring may
		// look for it on a different shard.
		if isRing && hashTag(key) != hashTag(lockKey) {
			return nil, fmt.Errorf("redislock: in a Ring, key %q needs the hash tag of lock %q", key, lockKey)
		}
		c = append(c, key)
		if takesPairs {
			c = append(c, args[i])
		}
	}
	for _, arg := range args {
		// go-redis sends a Duration as nanoseconds, so the arguments "EX", time.Second would mean 31 years.
		if duration, ok := arg.(time.Duration); ok {
			return nil, fmt.Errorf("redislock: Guard needs a number in the command's unit, not the Duration %v", duration)
		}
	}
	if takesPairs {
		return c, nil
	}
	return append(c, args...), nil
}
