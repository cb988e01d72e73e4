package redislock

import "sync/atomic"

// A localQueue has the callers that wait for one key. BLOCK takes a connection, so only the first of them asks.
type localQueue struct {
	head        semaphore
	length      int         // Guarded by the quorum's mutex.
	isContended atomic.Bool // A coordinator has refused the lock, and none has failed since.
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
