package redislock

import (
	"container/list"
	"sync"
)

// A room decides which request gets the next free connection to a coordinator.
type room struct {
	mu      sync.Mutex
	inUse   int
	waiting [priorities]list.List // Of channels, each closed when its request is admitted.
}

// bound returns how many connections in use make a request wait.
func (p priority) bound() int {
	if p <= releasing {
		return quorumConnections
	}
	return quorumConnections - reservedConnections
}

// ask returns a channel that closes when the request may use a connection. Call leave once, admitted or not.
func (r *room) ask(p priority) (admitted <-chan struct{}, leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	signal := make(chan struct{})
	place := r.waiting[p].PushBack(signal)
	r.admit()
	return signal, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		select {
		case <-signal:
			r.inUse--
			r.admit()
		default:
			r.waiting[p].Remove(place)
		}
	}
}

// admit needs r.mu.
func (r *room) admit() {
	for p := range priorities {
		for queue := &r.waiting[p]; queue.Len() > 0 && r.inUse < p.bound(); r.inUse++ {
			close(queue.Remove(queue.Front()).(chan struct{}))
		}
	}
}
