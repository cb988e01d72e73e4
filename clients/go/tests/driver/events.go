package main

import (
	"context"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"redislock"
)

// observers maps the id of each "observe" request to its observer.
var observers sync.Map

// An observer is a listener that a scenario has added.
type observer struct {
	remove    func()
	hasLocked atomic.Bool

	mu     sync.Mutex
	events []answer
}

func (r request) observe() {
	o := &observer{}
	behaviours := map[string]func(context.Context, redislock.Event){
		"record": o.record,
		"slow": func(ctx context.Context, e redislock.Event) {
			if e.Outcome == redislock.OutcomeLost {
				time.Sleep(time.Duration(r.MS) * time.Millisecond)
			}
			o.record(ctx, e)
		},
		"throw": func(context.Context, redislock.Event) { panic("listener failed on purpose") },
		"lock":  o.lockOnce,
		"block": blockOnLoss,
	}
	o.remove = locks.AddListener(behaviours[r.Does[0]])
	observers.Store(r.ID, o)
}

func (r request) observer() *observer {
	o, _ := observers.Load(r.Listener)
	return o.(*observer)
}

func (r request) eventsOrOK() answer {
	if r.Listener == 0 {
		return outcome(nil)
	}
	return answer{"events": r.observer().recorded()}
}

func (o *observer) record(_ context.Context, e redislock.Event) {
	event := answer{
		"event": e.Kind, "key": e.Key, "ms": e.Duration.Seconds() * 1000, "outcome": e.Outcome, "token": nil, "cause": nil,
	}
	if e.Token != 0 {
		event["token"] = e.Token
	}
	if e.Err != nil {
		event["cause"] = e.Err.Error()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.events = append(o.events, event)
}

func (o *observer) recorded() []answer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return append([]answer{}, o.events...)
}

func (o *observer) lockOnce(ctx context.Context, e redislock.Event) {
	if e.Key != "k" || e.Outcome != redislock.OutcomeReleased || o.hasLocked.Swap(true) {
		return
	}
	if err := locks.Run(ctx, "listener", func(context.Context, *redislock.Lock) error { return nil }); err != nil {
		log.Print(err)
	}
}

func blockOnLoss(_ context.Context, e redislock.Event) {
	if e.Outcome == redislock.OutcomeLost {
		select {}
	}
}
