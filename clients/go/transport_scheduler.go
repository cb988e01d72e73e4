package redislock

import (
	"container/heap"
	"sync"
	"time"
)

// A scheduler runs the timed jobs of all leases from a single timer. It keeps no goroutine running between jobs.
//
// The timer is only ever moved to an earlier time, and may fire when no job is due. Starting a timer wakes another
// thread, which a lock that is soon released should not pay for.
type scheduler struct {
	mu      sync.Mutex
	jobs    jobHeap
	timer   *time.Timer
	firesAt time.Time // Zero unless runDue is going to run.
}

type job struct {
	run      func() // run must not block, because all due jobs run on one goroutine.
	due      time.Time
	slack    time.Duration // How much earlier than due the job may run, so that it can run together with other jobs.
	position int           // The job's index in the heap plus one, or zero if the job is not scheduled.
}

// schedule sets or changes when a job runs next.
func (s *scheduler) schedule(j *job, due time.Time, slack time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j.due, j.slack = due, slack
	if j.position == 0 {
		heap.Push(&s.jobs, j)
	} else {
		heap.Fix(&s.jobs, j.position-1)
	}
	s.setTimer()
}

func (s *scheduler) cancel(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j.position > 0 {
		heap.Remove(&s.jobs, j.position-1)
	}
}

func (s *scheduler) runDue() {
	var due []*job
	s.mu.Lock()
	s.firesAt = time.Time{}
	for len(s.jobs) > 0 && time.Until(s.jobs[0].due) <= s.jobs[0].slack {
		due = append(due, heap.Pop(&s.jobs).(*job))
	}
	s.setTimer()
	s.mu.Unlock()
	for _, j := range due {
		j.run()
	}
}

// setTimer makes sure that the timer fires no later than the earliest job is due. The caller must hold s.mu.
func (s *scheduler) setTimer() {
	if len(s.jobs) == 0 || !s.firesAt.IsZero() && !s.jobs[0].due.Before(s.firesAt) {
		return
	}
	s.firesAt = s.jobs[0].due
	if s.timer == nil {
		s.timer = time.AfterFunc(time.Until(s.firesAt), s.runDue)
	} else {
		s.timer.Reset(time.Until(s.firesAt))
	}
}

// jobHeap implements [heap.Interface], with the earliest job at index 0.
type jobHeap []*job

func (h jobHeap) Len() int           { return len(h) }
func (h jobHeap) Less(i, j int) bool { return h[i].due.Before(h[j].due) }

func (h jobHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position, h[j].position = i+1, j+1
}

func (h *jobHeap) Push(element any) {
	j := element.(*job)
	*h = append(*h, j)
	j.position = len(*h)
}

func (h *jobHeap) Pop() any {
	last := len(*h) - 1
	j := (*h)[last]
	(*h)[last], j.position = nil, 0
	*h = (*h)[:last]
	return j
}
