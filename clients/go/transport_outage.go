package redislock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// An outage makes sure that an unreachable server or quorum is logged only once, however many callers are waiting.
type outage struct {
	mu         sync.Mutex
	lastReply  time.Time
	isReported bool
}

func (o *outage) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastReply, o.isReported = time.Now(), false
}

// report logs the cause of a failed attempt that started at began. It logs nothing if this outage is already reported,
// or if another request has had a reply since began.
func (o *outage) report(ctx context.Context, began time.Time, cause error) {
	o.mu.Lock()
	isNew := !o.isReported && o.lastReply.Before(began)
	o.isReported = o.isReported || isNew
	o.mu.Unlock()
	if isNew {
		slog.WarnContext(ctx, fmt.Sprintf("redislock: cannot reach the server, still waiting: %v", cause))
	}
}
