package redislock

import (
	"container/list"
	"sync"
)

// A room limits the connections in use to one coordinator, and admits waiting requests in order of priority.
type room struct {
	mu      sync.Mutex
	inUse   int
	waiting [priorities]list.List // Each element is a channel that is closed when its request is admitted.
}

// bound returns the number of connections in use at which a request of this priority has to wait. Only renewals and
// releases may use the reserved connections.
func (p priority) bound() int {
	if p <= releasing {
		return quorumConnections
	}
	return quorumConnections - reservedConnections
}

// ask queues a request, and returns a channel that is closed when the request may use a connection. The caller must
// call leave exactly once, whether or not the request was admitted.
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

// admit admits waiting requests, most urgent first, while connections are free. The caller must hold r.mu.
func (r *room) admit() {
	for p := range priorities {
		for queue := &r.waiting[p]; queue.Len() > 0 && r.inUse < p.bound(); r.inUse++ {
			close(queue.Remove(queue.Front()).(chan struct{}))
		}
	}
}
