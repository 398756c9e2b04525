package crontab

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cronmail"
)

// Unsupported is a setting of a valid job that this machine cannot follow. It fails conch cron --check, and makes the job alert. Unlike an
// error, it does not keep the file from being scheduled.
type Unsupported struct {
	Line int
	// Cause is stored in the job's record, so it must quote nothing from the file.
	Cause  string
	Remedy string
	// If IsAboutMail or IsAboutOtherFile is set, the command itself runs as the file says.
	IsAboutMail, IsAboutOtherFile bool
}

// Directory returns the directory in which the command starts, or "" for the directory of conch cron, or the home of the job's User.
func (j *Job) Directory() string {
	home, _ := j.Variable("HOME")
	return home
}

// findUnsupported adds the variables that this machine cannot follow to a job's Unsupported, and lists them all in the file.
func (p *parser) findUnsupported(job *Job) {
	if job.User != "" {
		if err := p.machine.CheckUser(job.User); err != nil {
			remedy := fmt.Sprintf("add %.80q to /etc/passwd, or correct the user column", job.User)
			if errors.Is(err, child.ErrNotRoot) {
				remedy = "run conch cron as root"
			}
			job.Unsupported = append(job.Unsupported, Unsupported{Line: job.Line, Cause: err.Error(), Remedy: remedy})
		}
	}
	if dir := job.Directory(); dir != "" && !p.machine.IsDirectory(dir) {
		job.Unsupported = append(job.Unsupported, Unsupported{
			Line: p.variableLines["HOME"], Cause: "HOME is not an accessible directory", Remedy: "create it, because the job starts there",
		})
	}
	mailTo, _ := job.Variable("MAILTO")
	recipients, err := cronmail.ParseRecipients(mailTo)
	remedy := "write plain addresses with commas between them, as in MAILTO=ops@example.com,root"
	if len(recipients) > 0 {
		err, remedy = p.machine.CheckSendmail(job), "install a mail transfer agent, or remove MAILTO"
	}
	if err != nil {
		job.Unsupported = append(job.Unsupported,
			Unsupported{Line: p.variableLines["MAILTO"], Cause: err.Error(), Remedy: remedy, IsAboutMail: true})
	}
	for _, u := range job.Unsupported {
		if len(p.file.Unsupported) < maxProblems && !slices.Contains(p.file.Unsupported, u) {
			p.file.Unsupported = append(p.file.Unsupported, u)
		}
	}
}
