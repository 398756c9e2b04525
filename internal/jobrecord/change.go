package jobrecord

import "time"

// periodsWithoutRun counts the periods between the last run and the period of s that starts at begin.
func (r *Record) periodsWithoutRun(s Schedule, begin time.Time) int {
	if n, ok := r.declaredPeriodsWithoutRun(begin); ok || r.Last() == nil {
		return n
	}
	end := r.Last().End
	if !begin.After(end) {
		return 0
	}
	return countMissed(LastSchedule(r, s.Zone), s, end, begin)
}

// countMissed counts the periods that start between from and to. A period of the schedule old ended at from, and a period of the
// schedule current starts at to. If the schedules differ, the time of the change is unknown, so countMissed returns the lowest count
// that any time of change would give. A floating schedule has no times to compare, so only the longer periods count.
func countMissed(old, current Schedule, from, to time.Time) int {
	longPeriods := max(0, int(to.Sub(from)/max(old.Every, current.Every)))
	switch {
	case current.Floating:
		return longPeriods
	case old.Floating:
		return min(longPeriods, current.Between(from, to))
	case old.hasPeriodsOf(current):
		return current.Between(from, to)
	}
	to = limitCountedSpan(from, to)
	oldDue, currentDue := from, current.Period(from.Add(-time.Nanosecond)).End
	unchanged, changed := 0, 0 // the lowest counts so far, if the change is still to come and if it has happened
	for range 2 * maxCountedPeriods {
		order := oldDue.Compare(currentDue)
		if !oldDue.Before(to) && !currentDue.Before(to) {
			break
		}
		if order <= 0 {
			unchanged, oldDue = unchanged+1, old.nextBegin(oldDue)
		}
		if order >= 0 {
			changed, currentDue = min(changed+1, unchanged), current.nextBegin(currentDue)
		}
	}
	return changed
}

// hasPeriodsOf reports whether two schedules with fixed times define the same periods.
func (s Schedule) hasPeriodsOf(other Schedule) bool {
	return s.Every == other.Every && s.At == other.At && s.Cron() == other.Cron() && s.zone().String() == other.zone().String()
}

// nextBegin returns the start of the period after the period that starts at begin.
func (s Schedule) nextBegin(begin time.Time) time.Time {
	if s.cron != nil {
		return s.cron.Next(begin)
	}
	return s.Period(begin).End
}
