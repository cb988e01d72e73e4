package redislock

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// directTimeout is well within the cancellation grace.
const directTimeout = 100 * time.Millisecond

// A directAdapter can also send on a goroutine that must not be held up. go-redis cannot abandon a read except by
// closing the connection, so this uses a copy of the client, with the same pool and a short timeout.
type directAdapter struct {
	*clientAdapter
	executeDirect func(ctx context.Context, commands []command) []result // Returns by the deadline of ctx.
}

// withDirect leaves out the clients whose calls can outlast a deadline, or for which a closed connection is costly.
func withDirect(base *clientAdapter) adapter {
	client, ok := base.client.(*redis.Client)
	if !ok {
		return base
	}
	options := client.Options()
	ignoresDeadlines := options.ReadTimeout < 0 || options.WriteTimeout < 0
	if ignoresDeadlines || options.TLSConfig != nil || followsSentinel(options) || hasCallbacks(options) {
		return base
	}
	if impatient := withDeadlines(client, directTimeout); impatient != nil {
		return &directAdapter{base, (&clientAdapter{client: impatient}).execute}
	}
	return base
}

// allowsDirect reports false once the client has a hook, which the copy lacks.
func (a *directAdapter) allowsDirect() bool { return !a.mayChangeKeys() }

// needsRepeat reports whether the client itself has to send a direct request again.
func needsRepeat(r result) bool {
	switch errorCode(r.err) {
	case "":
		return r.err != nil && !isNil(r.err)
	case "WRONGPASS", "NOAUTH": // The copy has the password that the client had at first.
		return true
	}
	return false
}
