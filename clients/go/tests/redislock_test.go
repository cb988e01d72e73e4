package redislock_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"redislock"
)

// until polls isSo until it returns true, and fails the test after 20 seconds.
func until(t *testing.T, what string, isSo func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !isSo(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("it did not happen: " + what)
		}
	}
}

func acquire(t *testing.T, locks *redislock.Locks, ctx context.Context, options ...redislock.Option) *redislock.Lock {
	t.Helper()
	lock, err := locks.Acquire(ctx, t.Name(), options...)
	if err != nil {
		t.Fatal(err)
	}
	return lock
}

func TestLoss(t *testing.T) {
	client := newClient(t)
	lock := acquire(t, redislock.New(client), t.Context(), redislock.TTL(300*time.Millisecond))
	client.Del(t.Context(), t.Name())
	<-lock.Context().Done()
	if cause := context.Cause(lock.Context()); cause != redislock.ErrLost {
		t.Errorf("cause is %v", cause)
	}
	if err := lock.Release(t.Context()); err != redislock.ErrLost {
		t.Errorf("release says %v", err)
	}
}

func TestEndOfContext(t *testing.T) {
	client := newClient(t)
	locks := redislock.New(client)
	ctx, cancel := context.WithCancel(t.Context())
	lock := acquire(t, locks, ctx)
	waiting := make(chan error)
	go func() {
		// Use a long Keep, so that the queue entry cannot simply expire while the test waits for its withdrawal.
		_, err := locks.Acquire(ctx, t.Name(), redislock.Keep(time.Minute))
		waiting <- err
	}()
	waiters := func() int {
		queue, err := client.Do(t.Context(), "LOCK.QUEUE", t.Name()).Slice()
		if err != nil {
			t.Fatal(err)
		}
		return len(queue)
	}
	until(t, "somebody waits", func() bool { return waiters() == 1 })

	cancelled := time.Now()
	cancel()
	if err := <-waiting; !errors.Is(err, context.Canceled) {
		t.Errorf("who waits gets %v", err)
	}
	// A cancelled Acquire waits only 150 to 250 ms for the withdrawal, which may not suffice on a busy machine. So
	// require an empty queue only if Acquire returned sooner.
	if time.Since(cancelled) < 150*time.Millisecond && waiters() != 0 {
		t.Error("a program that ends now leaves its place in the queue behind")
	}
	until(t, "the place is given up", func() bool { return waiters() == 0 })
	<-lock.Context().Done()
	if client.Exists(t.Context(), t.Name()).Val() == 0 {
		t.Error("the lock was released before the work said so")
	}
	// Release twice with the cancelled context, as an explicit and a deferred call would.
	for range 2 {
		if err := lock.Release(ctx); err != nil {
			t.Errorf("release says %v", err)
		}
	}
	if client.Exists(t.Context(), t.Name()).Val() == 1 {
		t.Error("the lock was not released")
	}
}

func TestNothingIsLeftRunning(t *testing.T) {
	before := runtime.NumGoroutine()
	client := newClient(t)
	locks := redislock.New(client)
	lock := acquire(t, locks, t.Context())
	patient := redislock.FailoverTimeout(time.Minute)
	if _, err := locks.Acquire(t.Context(), t.Name(), redislock.Wait(time.Millisecond), patient); err != redislock.ErrBusy {
		t.Errorf("who waits gets %v", err)
	}
	if err := lock.Release(t.Context()); err != nil {
		t.Error(err)
	}
	client.Close()
	until(t, "all goroutines end", func() bool { return runtime.NumGoroutine() <= before })
}

func TestBadInput(t *testing.T) {
	locks := redislock.New(newClient(t))
	for name, option := range map[string]redislock.Option{
		"TTL":         redislock.TTL(time.Microsecond),
		"Wait":        redislock.Wait(-1),
		"Keep":        redislock.Keep(0),
		"HoldAtLeast": redislock.HoldAtLeast(5),
		"owner":       redislock.Owner(""),
	} {
		_, err := locks.Acquire(t.Context(), "k", option)
		if err == nil || !strings.Contains(err.Error(), name+" must ") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSharedAndLimited(t *testing.T) {
	_, err := redislock.New(newClient(t)).Acquire(t.Context(), "k", redislock.Shared(), redislock.Limit(2))
	if err == nil || !strings.Contains(err.Error(), "SHARED and LIMIT can't be given together") {
		t.Error(err)
	}
}

// Each Go block in README.md and REFERENCE.md must appear in an example that the tests run.
func TestReadmeShowsTheExamples(t *testing.T) {
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	reference, err := os.ReadFile("../REFERENCE.md")
	if err != nil {
		t.Fatal(err)
	}
	examples, err := os.ReadFile("example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	tracing, err := os.ReadFile("tracing/example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	examples = append(examples, tracing...)
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(append(readme, reference...), -1)
	if len(blocks) == 0 {
		t.Fatal("there is no code")
	}
	unindented := strings.ReplaceAll(string(examples), "\n\t", "\n")
	source, err := os.ReadFile("../api.go")
	if err != nil {
		t.Fatal(err)
	}
	inDocComment := regexp.MustCompile("(?m)(^//\t.*\n)+").FindString(string(source))
	if code := strings.ReplaceAll(inDocComment, "//\t", ""); code == "" || !strings.Contains(unindented, code) {
		t.Errorf("no example has the code of the package's comment:\n%s", code)
	}
	for _, block := range blocks {
		code := strings.ReplaceAll(string(block[1]), `"localhost:6379"`, "address")
		if _, body, ok := strings.Cut(code, "func main() {"); ok {
			code = strings.ReplaceAll(strings.TrimSuffix(body, "}\n"), "\n\t", "\n")
		}
		if !strings.Contains(unindented, code) && !strings.Contains(string(examples), code) {
			t.Errorf("no example has this:\n%s", block[1])
		}
	}
}
