package pgfence

import (
	"sync"
	"time"
)

// A warningFilter forgets its warnings after warningWindow, or when it has maxRememberedWarnings.
const (
	warningWindow         = time.Minute
	maxRememberedWarnings = 1024
)

// warningFilter drops repeated warnings, because all shards of a worker have the same problems.
type warningFilter struct {
	print func(text string)

	mu      sync.Mutex
	since   time.Time
	printed map[string]bool
}

func (w *warningFilter) warn(text string) {
	w.mu.Lock()
	if time.Since(w.since) >= warningWindow || len(w.printed) >= maxRememberedWarnings {
		w.since, w.printed = time.Now(), map[string]bool{}
	}
	isRepeated := w.printed[text]
	w.printed[text] = true
	w.mu.Unlock()
	if !isRepeated {
		w.print(text)
	}
}
