//go:build unix

package redislock

import (
	"context"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestATimeoutLeavesTimeToReadAfterTheProcessWasStopped(t *testing.T) {
	waker := exec.Command("sh", "-c", "read go; while sleep 1.5 && kill -CONT $PPID; do :; done")
	start, _ := waker.StdinPipe()
	if err := waker.Start(); err != nil {
		t.Fatal(err)
	}
	defer waker.Wait()
	defer waker.Process.Kill()

	const limit = time.Second
	ctx, cancel := withRunningTimeout(context.Background(), 0, limit)
	defer cancel()
	began := time.Now()
	start.Close()
	syscall.Kill(syscall.Getpid(), syscall.SIGSTOP)
	<-ctx.Done()
	if took := time.Since(began); took < 2*limit {
		t.Errorf("it ended after %v, with the time in which the process was stopped", took)
	}
}
