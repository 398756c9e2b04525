package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/cmd/conch/report"
)

// mailer mails the result of a job's run. It sends in the background, so that the run is recorded and its lock released in the meantime.
type mailer struct {
	output  cronmail.Output
	sending sync.WaitGroup
}

// startMail mails the output of a run that has ended with err, if the job has recipients. A call of conch cron makes at most one run.
func (l *jobLock) startMail(err error) {
	if l.job.Mail == nil {
		return
	}
	m, name := *l.job.Mail, report.Escape(l.job.Name)
	m.Job, m.User, m.Host = l.job.Name, cmp.Or(m.User, l.request.Labels["user"]), l.request.Labels["host"]
	m.Date, m.Output = time.Now(), l.mailer.output.String()
	var status *Status
	switch {
	case errors.As(err, &status) && status.Err == nil:
		if m.IgnoresExitCode && m.Output == "" {
			return
		}
		m.Failure = fmt.Sprintf("job %s failed with exit code %d after %s", name, status.Code, report.Duration(l.took))
	case err != nil:
		m.Failure = fmt.Sprintf("job %s failed: %s", name, l.program.Messages.DescribeError(err))
	}
	if m.IsEmpty() {
		return
	}
	l.mailer.sending.Go(func() {
		if err := cronmail.Send(context.Background(), &m); err != nil {
			l.program.PrintAlways("%s: cannot send the mail about this run: %v", name, err)
		}
	})
}

// awaitMail returns when sendmail has ended. It first lets conch cron go on, so that a hung sendmail delays no run.
func (j *onceRun) awaitMail() {
	j.job.link.End()
	j.mailer.sending.Wait()
}
