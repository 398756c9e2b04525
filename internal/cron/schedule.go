package cron

import (
	"sort"
	"time"
)

const (
	day = 24 * time.Hour
	// horizon limits the search for a due time. The longest gap is 40 years, between two 29 Februaries on the same day of the week.
	horizon = 41 * 366 * day
	// calendarCycle is the time after which dates fall on the same days of the week again.
	calendarCycle = (28*365 + 7) * day
)

// calendarStart is where searches start whose result must not depend on the current time.
var calendarStart = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// Schedule is a cron expression in a time zone. It is immutable.
//
// A wall time in this package is a reading of the zone's clock, stored as if it were UTC.
type Schedule struct {
	text string
	zone *time.Location

	minutes, hours, days, months, weekdays valueSet

	needsBothDays bool // a date must match both day fields instead of either
	followsClock  bool // the job has no fixed times, so daylight saving time skips and repeats due times
}

// String returns the expression, with single spaces between its fields.
func (s *Schedule) String() string { return s.text }

// Next returns the first due time after t, in UTC.
func (s *Schedule) Next(t time.Time) time.Time { return s.nextBefore(t.UTC(), t.UTC().Add(horizon)) }

// nextBefore returns the first due time after t. If there is none before limit, it may instead return a time within maxOffset of limit.
// Both times are in UTC, and limit is more than maxOffset after t.
func (s *Schedule) nextBefore(t, limit time.Time) time.Time {
	if s.followsClock {
		return s.nextOnClock(t.Add(time.Nanosecond), limit)
	}
	wall := t.Add(Offset(t, s.zone))
	for {
		wall = s.nextMatch(wall.Add(time.Nanosecond), limit)
		if due := FirstShown(wall, s.zone); due.After(t) {
			return due
		}
	}
}

// nextOnClock returns the first time from t on at which the clock shows a matching time, or limit if there is none before limit.
func (s *Schedule) nextOnClock(t, limit time.Time) time.Time {
	for t.Before(limit) {
		offset, end := Offset(t, s.zone), offsetEnd(t, s.zone)
		if end.IsZero() {
			end = limit
		}
		if due := s.nextMatch(t.Add(offset), end.Add(offset)).Add(-offset); due.Before(end) {
			return due
		}
		t = end
	}
	return limit
}

// Latest returns the last due time at or before t, in UTC. It is a binary search with Next, so that the two always agree.
func (s *Schedule) Latest(t time.Time) time.Time {
	t = t.UTC()
	before := func(seconds int) time.Time { return t.Add(-time.Duration(seconds) * time.Second) }
	end := t // There is no due time between end and t, so no step of the search visits that time again.
	return s.Next(before(sort.Search(int(horizon/time.Second), func(secondsAgo int) bool {
		from := before(secondsAgo)
		if s.nextBefore(from, end.Add(2*maxOffset)).After(end) {
			end = from
			return false
		}
		return true
	})))
}

// nextMatch returns the first matching wall time from wall on, or limit if there is none before limit.
func (s *Schedule) nextMatch(wall, limit time.Time) time.Time {
	wall = wall.Add(time.Minute - time.Nanosecond).Truncate(time.Minute)
	for wall.Before(limit) {
		switch {
		case !s.months.has(int(wall.Month())):
			wall = time.Date(wall.Year(), wall.Month()+1, 1, 0, 0, 0, 0, time.UTC)
		case !s.matchesDay(wall.Day(), int(wall.Weekday())):
			wall = wall.Truncate(day).Add(day)
		case !s.hours.has(wall.Hour()):
			wall = wall.Truncate(time.Hour).Add(time.Duration(s.hours.distanceToNext(wall.Hour(), 24)) * time.Hour)
		case !s.minutes.has(wall.Minute()):
			wall = wall.Add(time.Duration(s.minutes.distanceToNext(wall.Minute(), 60)) * time.Minute)
		default:
			return wall
		}
	}
	return limit
}

func (s *Schedule) matchesDay(dayOfMonth, weekday int) bool {
	ofMonth, ofWeek := s.days.has(dayOfMonth), s.weekdays.has(weekday)
	if s.needsBothDays {
		return ofMonth && ofWeek
	}
	return ofMonth || ofWeek
}

// ShortestGap returns the shortest time between two due times on the wall clock, so it ignores daylight saving time.
func (s *Schedule) ShortestGap() time.Duration {
	var times []time.Duration // of day
	for minute := range 24 * 60 {
		if s.hours.has(minute/60) && s.minutes.has(minute%60) {
			times = append(times, time.Duration(minute)*time.Minute)
		}
	}
	gap := s.shortestDateGap() - (times[len(times)-1] - times[0])
	for i := range times[1:] {
		gap = min(gap, times[i+1]-times[i])
	}
	return gap
}

// shortestDateGap returns the shortest time between the starts of two matching dates.
func (s *Schedule) shortestDateGap() time.Duration {
	gap := int(calendarCycle / day)
	previous := -gap // Dates are counted in days from calendarStart, which is much faster than a time.Time for each date.
	for first, month := 0, calendarStart; first < int(horizon/day) && gap > 1; month = month.AddDate(0, 1, 0) {
		length, firstWeekday := month.AddDate(0, 1, -1).Day(), int(month.Weekday())
		isMonthDue := s.months.has(int(month.Month()))
		for i := range length {
			if isMonthDue && s.matchesDay(i+1, (firstWeekday+i)%7) {
				gap, previous = min(gap, first+i-previous), first+i
			}
		}
		first += length
	}
	return time.Duration(gap) * day
}
