package redislock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// An outage of a server or quorum is logged once, however many wait.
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

// report logs why an attempt has failed, unless another has had a reply since it began.
func (o *outage) report(ctx context.Context, began time.Time, cause error) {
	o.mu.Lock()
	isNew := !o.isReported && o.lastReply.Before(began)
	o.isReported = o.isReported || isNew
	o.mu.Unlock()
	if isNew {
		slog.WarnContext(ctx, fmt.Sprintf("redislock: cannot reach the server, still waiting: %v", cause))
	}
}
