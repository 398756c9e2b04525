package memnet

import (
	"sync"
	"time"
)

// deadline is the read or write deadline of a connection.
type deadline struct {
	cond    *sync.Cond // Wakes the blocked calls.
	timer   *time.Timer
	at      time.Time
	expired bool
}

// setLocked changes the deadline. The caller must hold mu.
func (d *deadline) setLocked(mu *sync.Mutex, t time.Time) {
	d.at, d.expired = t, false
	if t.IsZero() {
		d.stopTimer()
		return
	}
	wait := time.Until(t)
	switch {
	case wait <= 0:
		d.stopTimer()
		d.expired = true
		d.cond.Broadcast()
	case d.timer != nil:
		d.timer.Reset(wait)
	default:
		d.timer = time.AfterFunc(wait, func() {
			mu.Lock()
			defer mu.Unlock()
			if !d.at.IsZero() && !time.Now().Before(d.at) {
				d.expired = true
				d.cond.Broadcast()
			}
		})
	}
}

func (d *deadline) stopTimer() {
	if d.timer != nil {
		d.timer.Stop()
	}
}
