package jobs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// The files that define the machine's time zone.
const (
	localTimeFile = "/etc/localtime"
	zoneNameFile  = "/etc/timezone"
)

// maxOutageWaitWithoutGrace limits how long a job without a grace time waits for the cluster.
const maxOutageWaitWithoutGrace = 10 * time.Minute

// scheduleFlags holds the flags that define a job's schedule.
type scheduleFlags struct {
	cron, at, zone string
	every, grace   time.Duration
}

func (f *scheduleFlags) add(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.cron, "cron", "", "cron `EXPRESSION` that gives the due times, such as '30 2 * * 1-5' or @daily")
	flags.StringVar(&f.zone, "tz", "",
		"time `ZONE` of the schedule, such as Europe/Rome (default: $CRON_TZ with --cron, $TZ, the machine's zone)")
	flags.DurationVar(&f.grace, "grace", 0, "report the job as late if no run has started this long after its due time")
	flags.DurationVar(&f.every, "every", 0, "length of the period, from 1s to 366d, instead of --cron")
	flags.StringVar(&f.at, "at", "00:00",
		"time of day `HH:MM` at which a period of --every starts; shorter periods are aligned to this time")
}

// schedule returns the schedule that the flags define.
func (f *scheduleFlags) schedule(a *app.App) (once.Schedule, error) {
	build := f.everySchedule
	if app.IsOnCommandLine(a.Cmd, "cron") || (app.IsFlagSet(a.Cmd, "cron") && !app.IsOnCommandLine(a.Cmd, "every")) {
		build = f.cronSchedule
	}
	s, err := build(a)
	if err != nil || !app.IsFlagSet(a.Cmd, "grace") {
		return s, err
	}
	if f.grace < time.Second || f.grace > once.MaxEvery {
		return s, app.UsageErrorf("--grace must be between 1s and 366d, got %s", report.ExactDuration(f.grace))
	}
	s.Grace = f.grace
	return s, nil
}

func (f *scheduleFlags) cronSchedule(a *app.App) (once.Schedule, error) {
	if app.IsOnCommandLine(a.Cmd, "every") || app.IsOnCommandLine(a.Cmd, "at") {
		return once.Schedule{}, app.UsageErrorf("--cron defines the whole schedule: remove --every and --at")
	}
	zone, err := f.zoneFromFlag(a)
	if zone == nil && err == nil {
		zone, err = defaultCronZone(a)
	}
	if err != nil {
		return once.Schedule{}, err
	}
	s, err := once.ParseCron(config.TrimQuotes(f.cron), zone)
	switch {
	case err == nil:
		return s, nil
	case IsUnquotedCron(f.cron):
		return s, UnquotedCronError(f.cron)
	}
	return s, app.UsageErrorf("invalid --cron %s: %v", app.Quote(f.cron), err)
}

// outageWait returns how long a call at the given time waits for an unavailable cluster. The wait ends within the call's period, because
// a later run would take the place of the next period's run.
func outageWait(s once.Schedule, now time.Time) time.Duration {
	period := s.Period(s.Called(now, time.Time{}))
	wait := period.Begin.Add(s.Grace).Sub(now)
	if s.Grace == 0 { // The calls of such a job can be due at any time of the period.
		wait = min(s.Every/2, maxOutageWaitWithoutGrace)
	}
	return max(min(wait, period.End.Sub(now)), 0)
}

// IsUnquotedCron reports whether the value of --cron looks like the first field of an expression that the shell has split.
func IsUnquotedCron(value string) bool {
	return len(strings.Fields(value)) == 1 && !strings.Contains(value, "@")
}

// UnquotedCronError returns the usage error for a --cron expression that the shell has split.
func UnquotedCronError(value string) error {
	return app.UsageErrorf("invalid --cron %s: put all 5 fields in quotes, as in --cron '30 2 * * *'", app.Quote(value))
}

func (f *scheduleFlags) everySchedule(a *app.App) (once.Schedule, error) {
	s := once.Schedule{Every: f.every}
	if f.every == 0 {
		return s, app.UsageErrorf("--cron or --every is required, such as --cron '30 2 * * *' for a nightly job")
	}
	at, err := time.Parse("15:04", config.TrimQuotes(f.at))
	if err != nil {
		return s, app.UsageErrorf("--at must be a time of day such as 02:30, got %s", app.Quote(f.at))
	}
	s.At = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute
	if err := s.Check(); err != nil {
		return s, app.UsageErrorf("invalid --every: %v", err)
	}
	s.Zone, err = f.zoneFromFlag(a)
	switch {
	case s.Zone != nil || err != nil:
		return s, err
	case s.Every > time.Hour: // Shorter periods ignore the time zone.
		err = checkLocalZone(a)
	}
	s.Zone = a.Zone
	return s, err
}

// zoneFromFlag returns the time zone that --tz names, or nil without that flag.
func (f *scheduleFlags) zoneFromFlag(a *app.App) (*time.Location, error) {
	if !app.IsFlagSet(a.Cmd, "tz") {
		return nil, nil
	}
	return loadZoneFrom("--tz", f.zone)
}

// loadZoneFrom loads a time zone by its name. source is the flag or variable that gave the name.
func loadZoneFrom(source, name string) (*time.Location, error) {
	zone, err := jobrecord.LoadZone(config.TrimQuotes(name))
	if err != nil {
		return nil, app.UsageErrorf("%s: %v", source, err)
	}
	return zone, nil
}

// checkLocalZone rejects an unknown TZ, because Go would fall back to UTC, and days would start at different times than on other
// machines.
func checkLocalZone(a *app.App) error {
	tz, _ := a.Getenv("TZ")
	if isUTC(tz) || a.Zone.String() != "UTC" {
		return nil
	}
	return app.UsageErrorf("unknown time zone TZ=%s: use a name such as Europe/Rome", tz)
}

// isUTC reports whether a value of TZ means UTC.
func isUTC(tz string) bool {
	tz = strings.TrimPrefix(tz, ":")
	return tz == "" || tz == "UTC" || tz == "UTC0"
}

// defaultCronZone returns the time zone of a cron expression without --tz. The zone needs a name, because the job's record stores it.
func defaultCronZone(a *app.App) (*time.Location, error) {
	if name, _ := a.Getenv("CRON_TZ"); name != "" {
		return loadZoneFrom("CRON_TZ", name)
	}
	tz, hasTZ := a.Getenv("TZ")
	name := strings.TrimPrefix(tz, ":")
	switch {
	case hasTZ && isUTC(tz):
		return time.UTC, nil
	case hasTZ && !strings.HasPrefix(name, "/"):
		return loadZoneFrom("TZ", name)
	}
	zone := findZoneName(cmp.Or(name, localTimeFile), zoneNameFile, a.Zone, a.Now())
	if zone == nil {
		return nil, app.UsageErrorf("this machine's time zone has no name: add --tz, such as --tz Europe/Rome")
	}
	return zone, nil
}

// findZoneName returns the named time zone that equals local, which was loaded from dataFile. It returns nil if neither the path
// of dataFile, nor the target of that link, nor the content of nameFile is such a name.
func findZoneName(dataFile, nameFile string, local *time.Location, now time.Time) *time.Location {
	target, err := os.Readlink(dataFile)
	if errors.Is(err, fs.ErrNotExist) && dataFile != localTimeFile {
		return nil // TZ is misspelled.
	}
	_, fromPath, _ := strings.Cut(dataFile, "zoneinfo/")
	_, fromLink, _ := strings.Cut(target, "zoneinfo/")
	fromFile, _ := os.ReadFile(nameFile)
	for _, name := range []string{fromPath, fromLink, strings.TrimSpace(string(fromFile)), "UTC"} {
		if zone, err := jobrecord.LoadZone(name); err == nil && hasSameOffsets(zone, local, now) {
			return zone
		}
	}
	return nil
}

// hasSameOffsets reports whether two time zones agree on every day of the next year.
func hasSameOffsets(a, b *time.Location, now time.Time) bool {
	for days := range 366 {
		t := now.AddDate(0, 0, days)
		_, offsetA := t.In(a).Zone()
		_, offsetB := t.In(b).Zone()
		if offsetA != offsetB {
			return false
		}
	}
	return true
}
