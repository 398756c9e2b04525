package cron

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

func loadZone(t testing.TB, name string) *time.Location {
	t.Helper()
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return zone
}

func mustParse(t testing.TB, expression string, zone *time.Location) *Schedule {
	t.Helper()
	s, err := Parse(expression, zone)
	if err != nil {
		t.Fatalf("parsing the valid expression %q: %v", expression, err)
	}
	return s
}

func parseMinute(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02T15:04Z", text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

func TestDueTimesMatchThoseOfDebianCron(t *testing.T) {
	golden, err := os.ReadFile("testdata/debian.txt")
	if err != nil {
		t.Fatal(err)
	}
	var zone *time.Location
	var from, to time.Time
	compared := 0
	for line := range strings.Lines(string(golden)) {
		if words := strings.Fields(line); len(words) == 4 && words[0] == "window" {
			zone, from, to = loadZone(t, words[1]), parseMinute(t, words[2]), parseMinute(t, words[3])
		}
		expression, starts, isCase := strings.Cut(line, "|")
		if !isCase {
			continue
		}
		compared++
		s := mustParse(t, expression, zone)
		want := slices.Compact(strings.Fields(starts)) // Cron starts a job once for each time in a gap.
		var forwards, backwards []string
		for due := s.Next(from); !due.After(to); due = s.Next(due) {
			forwards = append(forwards, strconv.Itoa(int(due.Sub(from).Minutes())))
		}
		for due := s.Latest(to); due.After(from); due = s.Latest(due.Add(-time.Nanosecond)) {
			backwards = slices.Insert(backwards, 0, strconv.Itoa(int(due.Sub(from).Minutes())))
		}
		if !slices.Equal(forwards, want) || !slices.Equal(backwards, want) {
			t.Errorf("the due times of %s in %s, in minutes from %v, differ from Debian's cron:\nNext   %v\nLatest %v\nwant   %v",
				s, zone, from, forwards, backwards, want)
		}
	}
	if compared != 181 {
		t.Errorf("the test compared %d expressions from testdata/debian.txt, want 181", compared)
	}
}

// TestDueTimesMatchThoseOfSystemdTimers gets a second opinion over several years. It uses UTC, because systemd skips the times in a gap.
func TestDueTimesMatchThoseOfSystemdTimers(t *testing.T) {
	tier.Require(t, tier.Jobs, "it needs systemd")
	programs.Require(t, "systemd-analyze")
	for expression, calendar := range map[string]string{
		"30 2 * * 1-5":       "Mon..Fri 02:30",
		"0 0 29 2 *":         "*-02-29",
		"0 0 31 * *":         "*-*-31",
		"0 0 */2 * 1":        "Mon *-*-1/2",
		"0 0 1-7 * */7":      "Sun *-*-1..7",
		"5-59/20 4 1 */5 *":  "*-1/5-01 04:5/20",
		"0 22 * nov,dec 5-7": "Fri..Sun *-11,12-* 22:00",
	} {
		cmd := exec.Command("systemd-analyze", "calendar", "--iterations=30", "--base-time=2030-01-01 00:00:00", calendar)
		cmd.Env = []string{"TZ=UTC", "LC_ALL=C"}
		out, err := cmd.Output()
		times := regexp.MustCompile(`(\S+ \S+) UTC`).FindAllStringSubmatch(string(out), -1)
		if err != nil || len(times) != 30 {
			t.Fatalf("systemd-analyze calendar %s printed %d timestamps, error %v, want 30 and no error:\n%s",
				calendar, len(times), err, out)
		}
		s, due := mustParse(t, expression, time.UTC), calendarStart
		for _, want := range times {
			due = s.Next(due)
			if due.Format(time.DateTime) != want[1] {
				t.Fatalf("%s is next due at %v, want %s as in systemd", expression, due, want[1])
			}
		}
	}
}

func TestInvalidExpressionsAreRejectedWithReason(t *testing.T) {
	newYork := loadZone(t, "America/New_York")
	for _, c := range []struct{ valid, invalid, reason string }{
		{"0 0 29 2 *", "0 0 30 2 *", "never due: none of its months has such a day"},
		{"0 0 31 4 1", "0 0 31 4,6 */2", "never due: none of its months"},
		{"30 2 8-14 3 */7", "*/30 2 8-14 3 */7", "never due: daylight saving time in America/New_York skips all"},
		{"0 0 * * 5-7", "0 0 * * fri-sun", `day of week "fri-sun": a range must not run backwards: write 5-7`},
		{"0 22-23,0-2 * * *", "0 22-2 * * *", "write 22-23,0-2"},
		{"0 0 1 11-12,1-2 *", "0 0 1 nov-feb *", "write 11-12,1-2"},
		{"*/60 * * * *", "*/90 * * * *", `minute "*/90": the step must be between 1 and 60`},
		{"0 */24 * * *", "0 */25 * * *", "between 1 and 24"},
		{"0 0 1 */12 *", "0 0 1 */13 *", "between 1 and 12"},
		{"*/1 * * * *", "*/0 * * * *", "between 1 and 60"},
		{"*/2 * * * *", "*/2/2 * * * *", "between 1 and 60"},
		{"5-59/20 * * * *", "5/20 * * * *", "a step needs a range: write 5-59/20"},
		{"0 0 * * 1", "0 0 * * 1#2", "does not support L, W and #"},
		{"0 0 28-31 * *", "0 0 L * *", "does not support L, W and #"},
		{"0 0 15 * *", "0 0 15W * *", "does not support L, W and #"},
		{"0 0 * * 1", "0 0 ? * 1", "write *"},
		{"0 0 * * SUN", "0 0 * * sunday", "three-letter name such as mon"},
		{"0 0 * * 7", "0 0 * * 8", "between 0 and 7"},
		{"59 23 * * *", "0 24 * * *", `hour "24": must be between 0 and 23`},
		{"0 0 01 * *", "0 0 0 * *", "between 1 and 31"},
		{"1,2 * * * *", "1,2, * * * *", "between 0 and 59"},
		{"5 * * * *", "+5 * * * *", "between 0 and 59"},
		{" 30\t2  * * *\n", "0 30 2 * * *", "got 6: remove the seconds or the year"},
		{"30 2 * * *", "30 2 * *", "must have 5 fields"},
		{"30 2 * * *", "", "got 0"},
		{"30 2 * * *", "CRON_TZ=UTC 30 2 * * *", "the time zone is not part of the expression"},
		{"@annually", "@reboot", "@reboot has no due time"},
		{"@hourly", "@every 1h", "unknown macro"},
		{strings.Repeat("1,", 251) + "1 * * * *", strings.Repeat("1,", 252) + "1 * * * *", "at most 512 bytes"},
	} {
		mustParse(t, c.valid, newYork)
		if _, err := Parse(c.invalid, newYork); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("Parse(%q) returned %v, want an error that contains %q", c.invalid, err, c.reason)
		}
	}
}

func TestShortestGapIsSmallestIntervalBetweenDueTimes(t *testing.T) {
	for expression, want := range map[string]time.Duration{
		"* * * * *":     time.Minute,
		"*/7 * * * *":   4 * time.Minute,
		"0 9,17 * * *":  8 * time.Hour,
		"0 1,23 * * *":  2 * time.Hour,
		"0 1,23 * * 1":  22 * time.Hour,
		"30 2 * * 1-5":  day,
		"0 0 13 * 5":    day,
		"@weekly":       7 * day,
		"@monthly":      28 * day,
		"@yearly":       365 * day,
		"0 0 29 2 */7":  calendarCycle,
		"0 0 1-7 * */7": 28 * day,
	} {
		if got := mustParse(t, expression, time.UTC).ShortestGap(); got != want {
			t.Errorf("ShortestGap of %s = %v, want %v", expression, got, want)
		}
	}
}

// FuzzSchedule checks that Latest and Next agree, and that they find the due times that a scan of every minute finds.
func FuzzSchedule(f *testing.F) {
	var zones []*time.Location
	for name := range strings.FieldsSeq("UTC Europe/Berlin America/Santiago Australia/Lord_Howe Antarctica/Troll Africa/Casablanca") {
		zones = append(zones, loadZone(f, name))
	}
	for i, expression := range []string{"30 2 * * 1-5", "*/20 2 * * *", "0,30 0,23 * * *", "15 2 * * *", "0 0 29 2 */7", "@hourly"} {
		for _, at := range []uint32{1806195599, 1806195600, 1824942600, 1806820200, 2240568000} {
			f.Add(expression, uint8(i), at)
		}
	}
	f.Fuzz(func(t *testing.T, expression string, zoneIndex uint8, unixSeconds uint32) {
		s, err := Parse(expression, zones[int(zoneIndex)%len(zones)])
		now := time.Unix(int64(unixSeconds), 0).UTC()
		if err != nil || now.Year() < 2025 { // Parse vouches only for the current rules of a zone.
			return
		}
		latest, next := s.Latest(now), s.Next(now)
		if latest.After(now) || !next.After(now) {
			t.Fatalf("at %v, Latest = %v and Next = %v, want Latest <= now < Next", now, latest, next)
		}
		if got := s.Next(latest); !got.Equal(next) {
			t.Fatalf("Next(%v) = %v, want %v", latest, got, next)
		}
		if got := s.Latest(next); !got.Equal(next) {
			t.Fatalf("Latest(%v) = %v, want the due time itself", next, got)
		}
		gap := s.ShortestGap()
		if gap < time.Minute {
			t.Fatalf("ShortestGap = %v, want at least 1m", gap)
		}
		if s.zone == time.UTC && gap > next.Sub(latest) {
			t.Fatalf("ShortestGap = %v, want at most the gap from %v to %v", gap, latest, next)
		}
		end := now.Add(2 * day)
		if scanned := scanMinutes(s, now, end); !scanned.Equal(next) && (!scanned.IsZero() || next.Before(end)) {
			t.Fatalf("Next(%v) = %v, want %v as found by a scan of every minute (zero: none within 2 days)", now, next, scanned)
		}
	})
}

// scanMinutes returns the first due time between from and to, or zero. Like the cron daemon, it wakes up every minute and remembers
// the latest wall time that it has handled.
func scanMinutes(s *Schedule, from, to time.Time) time.Time {
	matches := func(wall time.Time) bool {
		return s.minutes.has(wall.Minute()) && s.hours.has(wall.Hour()) && s.months.has(int(wall.Month())) &&
			s.matchesDay(wall.Day(), int(wall.Weekday()))
	}
	t := from.Truncate(time.Minute).Add(-day)
	for handled := t.Add(Offset(t, s.zone)); t.Before(to); t = t.Add(time.Minute) {
		wall := t.Add(Offset(t, s.zone))
		due := s.followsClock && matches(wall)
		for handled.Before(wall) {
			handled = handled.Add(time.Minute)
			due = due || (!s.followsClock && matches(handled))
		}
		if due && t.After(from) {
			return t
		}
	}
	return time.Time{}
}

func BenchmarkShortestGap(b *testing.B) {
	s, err := Parse("@monthly", time.UTC)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		s.ShortestGap()
	}
}
