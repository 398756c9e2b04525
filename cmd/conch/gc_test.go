package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/run"
)

// useDefaultGC gives the test the runtime's default target, a fresh heap and the given GOGC.
func useDefaultGC(t *testing.T, gogc string) {
	t.Setenv("GOGC", gogc)
	before := debug.SetGCPercent(100)
	t.Cleanup(func() { debug.SetGCPercent(before) })
	runtime.GC()
}

func currentGCPercent() uint64 {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

func TestCallDelaysOnlyItsOwnFirstGC(t *testing.T) {
	for _, command := range []string{"lock", "once"} {
		useDefaultGC(t, "")
		delayFirstGC([]string{command})
		if got := currentGCPercent(); got != firstGCPercent {
			t.Errorf("conch %s has the GC target %d, want %d", command, got, firstGCPercent)
		}
		if got := os.Getenv("GOGC"); got != "" {
			t.Errorf("conch %s passes GOGC=%s to its command, want no value", command, got)
		}
		for currentGCPercent() != 100 { // The test times out unless a collection restores the default.
			runtime.GC()
		}
	}
}

func TestOtherCommandsAndGOGCKeepGCTarget(t *testing.T) {
	for command, gogc := range map[string]string{"cron": "", "elect": "", "supervise": "", run.HandoverCommand: "", "lock": "100"} {
		useDefaultGC(t, gogc)
		delayFirstGC([]string{command, "lock"})
		if got := currentGCPercent(); got != 100 {
			t.Errorf("with GOGC=%q, conch %s has the GC target %d, want 100", gogc, command, got)
		}
	}
}
