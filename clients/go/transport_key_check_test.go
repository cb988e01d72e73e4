package redislock

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachPeriodChecksAHundredKeysAndNoneThatHasAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checker := newKeyChecker(nil)
		wantAdmitted := func(from, to int) {
			t.Helper()
			for key := range 200 {
				if got := checker.admit(strconv.Itoa(key)); got != (from <= key && key < to) {
					t.Fatalf("key %d admitted: %v", key, got)
				}
			}
		}
		wantAdmitted(0, 100)
		checker.warn(t.Context(), "0")
		time.Sleep(59 * time.Second)
		wantAdmitted(0, 0)
		time.Sleep(time.Second)
		wantAdmitted(1, 100)
	})
}
