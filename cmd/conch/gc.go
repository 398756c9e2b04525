package main

import (
	"os"
	"runtime"
	"runtime/debug"
)

// firstGCPercent moves the first garbage collection from a heap of 4 MiB to one of 8 MiB, which a short call does not reach.
const firstGCPercent = 200

// delayFirstGC lets a call of conch lock or conch once end without a garbage collection. A call that reaches a collection returns to
// the runtime's default. args is the command line without the program's name. GOGC takes precedence, and is not changed.
func delayFirstGC(args []string) {
	if len(args) == 0 || (args[0] != "lock" && args[0] != "once") || os.Getenv("GOGC") != "" {
		return
	}
	before := debug.SetGCPercent(firstGCPercent)
	// The object contains a pointer, because the runtime may put a tiny object without pointers into one slot with live objects.
	runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, before)
}
