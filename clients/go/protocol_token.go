package redislock

import (
	"errors"
	"strconv"
	"sync/atomic"
)

var errNotResent = errors.New("redislock: a guarded command failed in transit and is not sent again: it may have run")

// A countedToken is a fencing token, used as a command argument, that counts how often go-redis writes the command.
// That is the only way to notice an automatic retry, which most versions of go-redis cannot turn off for one command.
type countedToken struct {
	value    int64
	onlyOnce bool
	writes   atomic.Int32
}

// MarshalBinary is called by go-redis each time it writes the command. With onlyOnce, it fails from the second call on,
// which prevents the retry.
func (t *countedToken) MarshalBinary() ([]byte, error) {
	if t.writes.Add(1) > 1 && t.onlyOnce {
		return nil, errNotResent
	}
	return []byte(t.String()), nil
}

// String returns the token in decimal without counting a write, so hooks can log or trace the command.
func (t *countedToken) String() string { return strconv.FormatInt(t.value, 10) }

func (t *countedToken) wasResent() bool { return t.writes.Load() > 1 }
