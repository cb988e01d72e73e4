package redislock

import "time"

// leave is called once for each Lock that shares this lease. The last call starts the release on the server, even for a
// lost lock, which the server may still have. Earlier calls send nothing, and return the lease's current outcome.
func (l *lease) leave(patience time.Duration) (isLast bool, err error) {
	t, isLast, err := l.endHold()
	if !isLast {
		return false, err
	}
	rest := l.holdLeft()
	var direct result
	if rest == 0 {
		l.stopRenewals()
		var isOver bool
		if direct, isOver = l.releaseDirect(t); isOver {
			l.endRelease(decodeHeld(direct))
			return true, nil
		}
	}
	l.releaseInBackground(t, rest, direct, patience)
	return true, nil
}

func (l *lease) endRelease(wasHeld bool, err error) {
	l.settle(wasHeld, err)
	close(l.released)
}

// releaseInBackground starts the release, of which direct is the failed first attempt, if there was one. rest is what
// is left of the minimum hold.
func (l *lease) releaseInBackground(t term, rest time.Duration, direct result, patience time.Duration) {
	pauses := l.session.backoff()
	switch {
	case !direct.sent.IsZero():
		// Record only error replies. Hitting the short directTimeout does not mean that the server has failed.
		if errorCode(direct.err) != "" {
			l.noteFailure(direct.err)
		}
		time.AfterFunc(pauses.next()-time.Since(direct.sent), func() { l.startRelease(t, pauses, patience, l.endRelease) })
	case rest == 0:
		l.startRelease(t, pauses, patience, l.endRelease)
	case l.session.isQuorum():
		// A quorum's nodes cannot shorten a lease to the rest of the minimum hold, so delay the release until that hold
		// ends.
		if !t.end.After(l.holdUntil) {
			// The lease may expire before the delayed release. Omit the token, because a coordinator counts a release
			// with a token as a lost lease if it finds no lock.
			t.token = 0
		}
		time.AfterFunc(rest, func() { l.startRelease(t, pauses, 0, func(bool, error) {}) })
		l.endRelease(true, nil)
	default:
		go func() {
			l.turn.take(l.ctx)
			l.startRelease(t, pauses, patience, func(wasHeld bool, err error) {
				l.turn.give()
				l.endRelease(wasHeld, err)
			})
		}()
	}
}

func (l *lease) endHold() (t term, isLast bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.outcome == errReleased { // The lock was exported, so there is nothing to release.
		return t, false, nil
	}
	if l.holds--; l.holds > 0 {
		l.isHeld()
		return t, false, l.outcome
	}
	return l.term, true, nil
}

// releaseDirect tries the release once on the caller's goroutine, unless the lease could expire during that request.
// isOver reports whether the result is final.
func (l *lease) releaseDirect(t term) (_ result, isOver bool) {
	if time.Until(t.end) <= directTimeout {
		return result{}, false
	}
	r, isAnswered := l.session.sendDirect(t.release(t.token))
	return r, isAnswered && !isTransient(r.err)
}

// startRelease releases the lock in the background. If the minimum hold has not ended yet, it instead shortens the
// lease to end with that hold.
func (l *lease) startRelease(t term, pauses backoff, patience time.Duration, done func(wasHeld bool, err error)) {
	isRemembered := !l.session.isQuorum() && l.holdLeft() == 0
	r := retry{route: l.session.route, priority: releasing, limit: t.ttl, patience: patience, pauses: pauses, note: l.noteFailure}
	r.build = func() command {
		if rest := l.holdLeft(); rest > 0 {
			return t.renew(&countedToken{value: t.token}, rest)
		}
		return t.release(t.token)
	}
	r.start(l.ctx, func(last result, isRepeat bool) {
		// The server's maximum TTL was lowered below the rest of the minimum hold. The current lease stays in place and
		// covers that hold, so the release counts as successful.
		if isTTLRefusal(last.err) {
			done(true, nil)
			return
		}
		wasHeld, err := decodeHeld(last)
		// After a retry, "not held" may mean that an earlier attempt already freed the lock, so it counts as success.
		// The exception is LOCK.RELEASE on a single server, which remembers releases and repeats its first reply.
		done(wasHeld || isRepeat && !isRemembered && l.holdLeft() == 0, err)
	})
}
