package redislock

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// directTimeout limits a request that is sent on the caller's goroutine. Such a request cannot be cancelled, so the
// limit is well below cancellationGrace.
const directTimeout = 100 * time.Millisecond

// A directAdapter can also send requests on the caller's own goroutine, which must not block for long. go-redis can
// abort a read only by timing out and closing the connection. So executeDirect uses a copy of the client that shares
// its pool but has a short timeout.
type directAdapter struct {
	*clientAdapter
	// executeDirect returns no later than the deadline of ctx.
	executeDirect func(ctx context.Context, commands []command) []result
}

// withDirect returns a directAdapter if the client is suitable, and otherwise base. A client is unsuitable if its calls
// can run past a deadline, or if replacing a closed connection is expensive, as with TLS.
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

// allowsDirect reports false once the application has added a hook, because the copied client would bypass that hook.
func (a *directAdapter) allowsDirect() bool { return !a.mayChangeKeys() }

// needsRepeat reports whether a request that failed on the copied client has to be sent again through the application's
// original client.
func needsRepeat(r result) bool {
	switch errorCode(r.err) {
	case "":
		return r.err != nil && !isNil(r.err)
	case "WRONGPASS", "NOAUTH": // The copied client still has the old password if the application has changed it.
		return true
	}
	return false
}
