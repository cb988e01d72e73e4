package redislock

import "sync/atomic"

// A localQueue lines up the goroutines that wait for one key on a quorum. A blocking request occupies a connection, so
// only the goroutine at the head of the queue sends requests.
type localQueue struct {
	head        semaphore
	length      int         // The number of goroutines in the queue. Guarded by quorum.mu.
	isContended atomic.Bool // Whether a coordinator has answered that the lock is taken, with no failure since.
}

func (q *quorum) join(key string) *localQueue {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queues[key] == nil {
		q.queues[key] = &localQueue{head: make(semaphore, 1)}
	}
	q.queues[key].length++
	return q.queues[key]
}

func (q *quorum) leave(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queues[key].length--; q.queues[key].length == 0 {
		delete(q.queues, key)
	}
}
