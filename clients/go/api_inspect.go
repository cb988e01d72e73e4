package redislock

import "context"

// Inspect tells whether a lock is held, by whom, and for how long. It returns within three seconds.
func (l *Locks) Inspect(ctx context.Context, key string) (Info, error) {
	last, _ := l.session.retry(ctx, inspecting, callTimeout, func() command { return command{"LOCK.INFO", key} })
	return decodeInfo(key, last)
}

// ForceRelease takes the lock from a holder that [Locks.Inspect] returned, and reports whether the server confirmed the
// release. The request includes the holder's token, so it cannot affect a later holder.
//
// The evicted holder notices the loss only at its next renewal, guarded write or release, or when its fixed lease ends.
func (l *Locks) ForceRelease(ctx context.Context, h Holder) (bool, error) {
	for released := range max(h.holds, 1) {
		release := holder{key: h.Key, owner: h.Owner}.release(h.Token)
		if !l.session.isQuorum() {
			// The server remembers releases to recognise retries. Without an id of its own, this request and the
			// holder's own release would count as the same one.
			release = append(release, "REQID", randomID())
		}
		last, _ := l.session.retry(ctx, releasing, callTimeout, func() command { return release })
		if held, err := decodeHeld(last); !held {
			return released > 0 && err == nil, err
		}
	}
	return true, nil
}
