package run

import (
	"slices"
	"testing"
	"time"
)

func TestWorkerWarnsOnceWhenLockDelayIsTooShortForItsCommands(t *testing.T) {
	for delay, want := range map[time.Duration][]int{5500 * time.Millisecond: {257}, 6500 * time.Millisecond: {507}, 9 * time.Second: nil} {
		var running int
		var warnedAt []int
		program := &Program{PrintAlways: func(string, ...any) { warnedAt = append(warnedAt, running) }}
		h := holder{waiter: &waiter{program: program, request: &Request{KillAfter: 5 * time.Second}}, lockDelay: delay}
		h.countCommand()() // A command that has ended does not count.
		for running = 1; running <= 1024; running++ {
			h.countCommand()
		}
		if !slices.Equal(warnedAt, want) {
			t.Errorf("with a lock delay of %v, the worker warned at %v commands, want %v", delay, warnedAt, want)
		}
	}
}
