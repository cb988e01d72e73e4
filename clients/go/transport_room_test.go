package redislock

import "testing"

func TestRenewalsGoFirstAndAcquisitionsLeaveAReserve(t *testing.T) {
	var r room
	var leaves []func()
	ask := func(p priority) func() bool {
		admitted, leave := r.ask(p)
		leaves = append(leaves, leave)
		return func() bool {
			select {
			case <-admitted:
				return true
			default:
				return false
			}
		}
	}
	for i := range 64 {
		p := acquiring
		if i >= 48 {
			p = releasing
		}
		if !ask(p)() {
			t.Fatalf("request %d waits", i)
		}
	}
	acquisition, release, renewal := ask(acquiring), ask(releasing), ask(renewing)
	for left := range 20 {
		got := [...]bool{renewal(), release(), acquisition()}
		if got != [...]bool{left >= 1, left >= 2, left >= 19} {
			t.Errorf("after %d have left, renewal, release and acquisition are admitted: %v", left, got)
		}
		leaves[left]()
	}
}
