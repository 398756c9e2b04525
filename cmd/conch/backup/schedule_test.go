package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestScheduleRetriesAndReportsOverdueBackups runs for hours of virtual time, in which backups succeed, fail and hang. Each
// event is recorded with the time since the start.
func TestScheduleRetriesAndReportsOverdueBackups(t *testing.T) {
	dir := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		series, err := OpenSeries(dir, 9)
		if err != nil {
			t.Fatal(err)
		}
		defer series.Close()
		begun := time.Now()
		var events []string
		tell := func(format string, args ...any) {
			events = append(events, time.Since(begun).String()+" "+fmt.Sprintf(format, args...))
		}
		var ctx context.Context
		var attempts []string // the outcomes of the next attempts
		s := &Schedule{
			Series: series, Every: time.Hour,
			Get: func(out io.Writer) (Backup, error) {
				how := attempts[0]
				attempts = attempts[1:]
				switch how {
				case "fail":
					return Backup{}, errors.New("no leader")
				case "hang":
					<-ctx.Done()
					return Backup{}, ctx.Err()
				}
				_, err := out.Write(sampleBackup(t, "conch", time.Now()))
				return Backup{Time: time.Now()}, err
			},
			Saved:   func(Backup) { tell("saved") },
			Failed:  func(err error, retryIn time.Duration) { tell("%v, again in %v", err, retryIn) },
			Overdue: func(age time.Duration) { tell("overdue, %v old", age) },
		}
		run := func(length time.Duration, how ...string) {
			t.Helper()
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(t.Context(), length)
			defer cancel()
			attempts = how
			s.Run(ctx)
			if len(attempts) != 0 {
				t.Errorf("the schedule made %d backup attempts, want %d with the outcomes %q", len(how)-len(attempts), len(how), how)
			}
		}
		run(4*time.Hour+30*time.Minute, "save", "fail", "fail", "save", "hang")
		time.Sleep(30 * time.Minute)
		run(30*time.Minute, "save") // The newest backup is old.
		run(time.Hour, "save")      // The newest backup is recent.
		want := []string{
			"0s saved",
			"1h0m0s no leader, again in 1m0s",
			"1h1m0s no leader, again in 1m0s",
			"1h2m0s saved",
			"3h2m0s overdue, 2h0m0s old",
			"4h2m0s overdue, 3h0m0s old",
			"5h0m0s overdue, 3h58m0s old",
			"5h0m0s saved",
			"6h0m0s saved",
		}
		if !slices.Equal(events, want) {
			t.Errorf("the schedule reported the events %q, want %q", events, want)
		}
	})
}

// unreachableStore is a backup store that cannot be reached.
type unreachableStore struct{ store }

func (unreachableStore) names() ([]string, error)   { return nil, errors.New("it is away") }
func (unreachableStore) add(Getter) (Backup, error) { return Backup{}, errors.New("it is away") }

// TestScheduleRetriesIfStorageIsUnavailableAtStartup covers a machine that starts before its backup storage is available.
func TestScheduleRetriesIfStorageIsUnavailableAtStartup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
		defer cancel()
		failed := 0
		s := &Schedule{Series: &Series{store: unreachableStore{}}, Every: time.Hour, Failed: func(error, time.Duration) { failed++ }}
		s.Run(ctx)
		if failed != 3 {
			t.Errorf("the schedule reported %d failed backup attempts in 150 s, want 3", failed)
		}
	})
}
