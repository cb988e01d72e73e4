package redislock

import (
	"errors"
	"strconv"
	"sync/atomic"
)

var errNotResent = errors.New("redislock: a guarded command failed in transit and is not sent again: it may have run")

// A countedToken is an argument that notices when go-redis sends its command again. go-redis does not tell otherwise,
// and most versions cannot turn retries off for one command.
type countedToken struct {
	value    int64
	onlyOnce bool
	writes   atomic.Int32
}

// MarshalBinary is called each time that the command is written to a connection.
func (t *countedToken) MarshalBinary() ([]byte, error) {
	if t.writes.Add(1) > 1 && t.onlyOnce {
		return nil, errNotResent
	}
	return []byte(t.String()), nil
}

// String is for hooks that log or trace.
func (t *countedToken) String() string { return strconv.FormatInt(t.value, 10) }

func (t *countedToken) wasResent() bool { return t.writes.Load() > 1 }
