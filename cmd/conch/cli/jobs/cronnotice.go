package jobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/internal/secretfile"
)

// cronNoticeFlag is the hidden flag that makes conch cron send one mail, and exit. Its value is a notice as JSON.
const cronNoticeFlag = "cron-notice"

// notice is a mail about the replica.
type notice struct {
	cronmail.Message
	LineUser string // the user column of the line whose settings apply, or ""
}

// cronMailer implements crontab.Mailer. Each mail needs its own conch process, because the pool would reap a sendmail of the scheduler.
// An empty file in the user's cache directory stands for each address that was told of a failure.
type cronMailer struct {
	pool *child.Pool
	app  *app.App
	path string // of the crontab
}

// Send implements crontab.Mailer.
func (m cronMailer) Send(job *crontab.Job, address, subject, text string) {
	labels := app.ProcessLabels(nil, false)
	message := cronmail.Message{
		To: []string{address}, Job: job.Name, Command: subject, User: cmp.Or(job.User, labels["user"]), Host: labels["host"],
		Date: time.Now(), Output: secretfile.RedactTokens(text),
	}
	message.From, _ = job.Variable("MAILFROM")
	value, _ := json.Marshal(notice{message, job.User}) // Strings and the present time always encode.
	env := slices.DeleteFunc(processEnvironment(m.app, job), func(entry string) bool {
		return strings.HasPrefix(entry, "CONCH_") && !strings.HasPrefix(entry, app.CronVariablesVariable+"=")
	})
	_, link, err := m.pool.Start([]string{"cron", "--" + cronNoticeFlag + "=" + string(value), "-"}, env)
	if err != nil {
		m.app.NotifyAlways("cannot send a mail to %s: %v", address, err)
		return
	}
	defer link.Close()
	link.Receive() // The process reports nothing, so this waits for its exit.
}

// sendNotice is the process that cronMailer.Send starts.
func sendNotice(ctx context.Context, a *app.App, value string) error {
	if _, err := child.OpenPoolLink(); err != nil {
		return err
	}
	var message notice
	if err := json.Unmarshal([]byte(value), &message); err != nil {
		return err
	}
	if user, err := child.LookupUser(message.LineUser); err == nil && message.LineUser != "" {
		variables, _ := a.Getenv(app.CronVariablesVariable)
		message.Account = mailAccount(a, user, strings.Split(variables, "\n"))
	}
	if err := cronmail.Send(ctx, &message.Message); err != nil {
		return fmt.Errorf("cannot send a mail to %s: %w", strings.Join(message.To, ", "), err)
	}
	return nil
}

// IsFailureReported implements crontab.Mailer.
func (m cronMailer) IsFailureReported(address string) bool {
	marker, err := m.markerPath(address)
	if err == nil {
		_, err = os.Stat(marker)
	}
	return err == nil
}

// SetFailureReported implements crontab.Mailer.
func (m cronMailer) SetFailureReported(address string, isTold bool) error {
	marker, err := m.markerPath(address)
	if err != nil {
		return err
	}
	if !isTold {
		if err := os.Remove(marker); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(marker), 0o700); err != nil {
		return err
	}
	return os.WriteFile(marker, nil, 0o600)
}

// markerPath returns the file that stands for an address. Its name includes the host, because machines can share a home directory.
func (m cronMailer) markerPath(address string) (string, error) {
	cache, errCache := os.UserCacheDir()
	path, errPath := filepath.Abs(m.path)
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", app.ProcessLabels(nil, false)["host"], path, address))
	return filepath.Join(cache, "conch", fmt.Sprintf("cron-mailed-%x", hash[:8])), errors.Join(errCache, errPath)
}
