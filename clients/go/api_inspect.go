package redislock

import "context"

// Inspect tells whether a lock is held, by whom, and for how long. It returns within three seconds.
func (l *Locks) Inspect(ctx context.Context, key string) (Info, error) {
	last, _ := l.session.retry(ctx, inspecting, callTimeout, func() command { return command{"LOCK.INFO", key} })
	return decodeInfo(key, last)
}

// ForceRelease ends a grant that [Locks.Inspect] showed, and reports whether the server confirmed that. The token keeps
// it from ending a later grant.
//
// The holder goes on working until its next renewal, or to the end of a fixed lease.
func (l *Locks) ForceRelease(ctx context.Context, h Holder) (bool, error) {
	for released := range max(h.holds, 1) {
		release := holder{key: h.Key, owner: h.Owner}.release(h.Token)
		if !l.session.isQuorum() {
			// Otherwise the server takes this and the holder's own release for copies.
			release = append(release, "REQID", randomID())
		}
		last, _ := l.session.retry(ctx, releasing, callTimeout, func() command { return release })
		if held, err := decodeHeld(last); !held {
			return released > 0 && err == nil, err
		}
	}
	return true, nil
}
