package redislock

import "time"

// leave ends a hold. The last one starts to release the lock, also a lost one, which the server may still have. The
// others get their outcome at once.
func (l *lease) leave(patience time.Duration) (isLast bool, err error) {
	t, isLast, err := l.endHold()
	if !isLast {
		return false, err
	}
	finish := func(wasHeld bool, err error) {
		l.settle(wasHeld, err)
		close(l.released)
	}
	pauses := l.session.backoff()
	switch rest := l.holdLeft(); {
	case rest == 0:
		l.stopRenewals()
		switch r, isOver := l.releaseDirect(t); {
		case isOver:
			finish(decodeHeld(r))
		case r.sent.IsZero():
			l.startRelease(t, pauses, patience, finish)
		default:
			if errorCode(r.err) != "" { // The direct timeout is no failure of the server.
				l.noteFailure(r.err)
			}
			time.AfterFunc(pauses.next()-time.Since(r.sent), func() { l.startRelease(t, pauses, patience, finish) })
		}
	case l.session.isQuorum(): // Its nodes never shorten a lease.
		if !t.end.After(l.holdUntil) {
			// The lease may be over by then. With a token, the coordinator would count that as a loss.
			t.token = 0
		}
		time.AfterFunc(rest, func() { l.startRelease(t, pauses, 0, func(bool, error) {}) })
		finish(true, nil)
	default:
		go func() {
			l.turn.take(l.ctx)
			l.startRelease(t, pauses, patience, func(wasHeld bool, err error) {
				l.turn.give()
				finish(wasHeld, err)
			})
		}()
	}
	return true, nil
}

func (l *lease) endHold() (t term, isLast bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.outcome == errReleased { // By export.
		return t, false, nil
	}
	if l.holds--; l.holds > 0 {
		l.isHeld()
		return t, false, l.outcome
	}
	return l.term, true, nil
}

// releaseDirect makes a first attempt on the caller's goroutine, unless that could outlast the lease.
func (l *lease) releaseDirect(t term) (_ result, isOver bool) {
	if time.Until(t.end) <= directTimeout {
		return result{}, false
	}
	r, isAnswered := l.session.sendDirect(t.release(t.token))
	return r, isAnswered && !isTransient(r.err)
}

// startRelease releases the lock in the background, or cuts its lease to the rest of the minimum hold.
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
		if isTTLRefusal(last.err) { // The server's limit has fallen. The lease stays as it is, and covers the hold.
			done(true, nil)
			return
		}
		wasHeld, err := decodeHeld(last)
		// Only LOCK.RELEASE repeats its reply when an earlier attempt has freed the lock.
		done(wasHeld || isRepeat && !isRemembered && l.holdLeft() == 0, err)
	})
}
