// Package bubble runs tests in virtual time. Tests call [Test] instead of [synctest.Test].
//
// In Go 1.26, all timers of a bubble share one context of the race detector. If two threads fire timers that are already due at
// the same moment, they corrupt that context, and the process aborts with "ThreadSanitizer: CHECK failed"
// (https://go.dev/issue/78156). With the race detector, a bubble therefore runs on one CPU. The detector still finds data races
// there, because it looks for missing synchronization and not for simultaneous accesses.
package bubble
