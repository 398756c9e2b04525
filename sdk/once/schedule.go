package once

import (
	"fmt"
	"time"
)

// The minimum and maximum period lengths.
const (
	MinEvery = time.Second
	MaxEvery = 366 * 24 * time.Hour
)

const (
	// equal is the longest period that is as long on every day. Summer time moves the
	// clock by an hour, and would leave one out or begin it twice.
	equal = time.Hour
	// minSkew and maxSkew bound Schedule.skew.
	minSkew = 100 * time.Millisecond
	maxSkew = 2 * time.Minute
	// farthest is more than any time zone is from UTC.
	farthest = 26 * time.Hour
)

// monday is where periods are counted from, so that weeks begin on Mondays.
var monday = time.Date(1970, time.January, 5, 0, 0, 0, 0, time.UTC)

// Periods are counted between these times: a time.Duration holds their distance from monday, and a period more.
var earliestTime, latestTime = monday.AddDate(-180, 0, 0), monday.AddDate(180, 0, 0)

// Schedule defines when periods start.
type Schedule struct {
	Every time.Duration  // length of a period
	At    time.Duration  // start of a period, as an offset from midnight
	Zone  *time.Location // time zone of At; UTC if nil, and for periods of up to an hour

	// Floating starts each period with its run, for callers that do not know when their schedule is due. Every may
	// then be shorter than MinEvery.
	Floating bool
}

// Check returns an error if the schedule is invalid.
func (s Schedule) Check() error {
	switch {
	case s.Every < MinEvery || s.Every > MaxEvery:
		return fmt.Errorf("invalid period %v: must be between 1s and 366d", s.Every)
	case s.Every%time.Millisecond != 0:
		return fmt.Errorf("invalid period %v: must be a whole number of milliseconds", s.Every)
	case s.At < 0 || s.At >= 24*time.Hour:
		return fmt.Errorf("invalid start %v after midnight: must be between 0 and 24h", s.At)
	}
	return nil
}

// Period is the time range [Begin, End).
type Period struct {
	Begin time.Time `json:"begin"`
	End   time.Time `json:"end"`
}

// Period returns the period that contains t.
func (s Schedule) Period(t time.Time) Period {
	n := s.number(t)
	return Period{s.begin(n), s.begin(n + 1)}
}

// Between counts the whole periods between two times.
func (s Schedule) Between(from, to time.Time) int {
	n := s.number(from)
	if s.begin(n).Before(from) {
		n++
	}
	return int(max(0, s.number(to)-n))
}

// number returns the number of the period that t is in.
func (s Schedule) number(t time.Time) int64 {
	if t.Before(earliestTime) {
		t = earliestTime
	} else if t.After(latestTime) {
		t = latestTime
	}
	wall := t.Sub(monday) + offset(t, s.zone()) - s.At
	n := int64(wall / s.Every)
	if wall%s.Every < 0 {
		n--
	}
	for !s.begin(n + 1).After(t) { // the clock was turned back over its begin
		n++
	}
	return n
}

// begin is when the wall clock first shows the begin of a period, or a later time if
// it skips that.
func (s Schedule) begin(n int64) time.Time {
	wall := monday.Add(time.Duration(n)*s.Every + s.At)
	for t := wall.Add(-farthest); ; {
		_, change := t.In(s.zone()).ZoneBounds()
		if !change.IsZero() && !change.After(t) { // package time ends a leap year a day too early
			change = t.Add(time.Hour)
		}
		begin := wall.Add(-offset(t, s.zone()))
		switch {
		case begin.Before(t):
			return t
		case change.IsZero() || begin.Before(change):
			return begin
		}
		t = change.UTC()
	}
}

func (s Schedule) zone() *time.Location {
	if s.Every <= equal || s.Zone == nil {
		return time.UTC
	}
	return s.Zone
}

func offset(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}

// skew is how far the clock of a caller may be from the cell's.
func (s Schedule) skew() time.Duration { return min(maxSkew, max(s.Every/10, minSkew)) }

// Called returns the effective time of a call: the caller's time, with its skew against the cluster's time capped.
func (s Schedule) Called(caller, cell time.Time) time.Time {
	if cell.IsZero() { // it is a released one, and does not tell
		return caller
	}
	skew := s.skew()
	if earliest := cell.Add(-skew); caller.Before(earliest) {
		return earliest
	}
	if latest := cell.Add(skew); caller.After(latest) {
		return latest
	}
	return caller
}
