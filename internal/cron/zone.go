package cron

import "time"

// maxOffset exceeds the offset of every time zone from UTC.
const maxOffset = 26 * time.Hour

// Offset returns how far the zone's clock is ahead of UTC at t.
func Offset(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}

// offsetEnd returns a time after t up to which the zone's offset stays the same, or zero if the offset never changes again.
func offsetEnd(t time.Time, zone *time.Location) time.Time {
	_, end := t.In(zone).ZoneBounds()
	if !end.IsZero() && !end.After(t) { // ZoneBounds reports the end of a leap year one day too early.
		end = t.Add(time.Hour)
	}
	return end.UTC()
}

// FirstShown returns when the zone's clock first shows a wall time, which is given as if it were UTC. If daylight saving time skips
// the wall time, FirstShown returns the end of the gap.
func FirstShown(wall time.Time, zone *time.Location) time.Time {
	for t := wall.Add(-maxOffset); ; {
		shown, end := wall.Add(-Offset(t, zone)), offsetEnd(t, zone)
		switch {
		case shown.Before(t):
			return t
		case end.IsZero() || shown.Before(end):
			return shown
		}
		t = end
	}
}
