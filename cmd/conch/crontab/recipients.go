package crontab

import (
	"cmp"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/cronmail"
)

// Recipients returns who gets the notices about a job: MAILTO or, as in cron, the user of a named crontab's line. It returns nil if this
// machine cannot send mail.
func (j *Job) Recipients() []string {
	if slices.ContainsFunc(j.Unsupported, func(u Unsupported) bool { return u.IsAboutMail }) {
		return nil
	}
	mailTo, _ := j.Variable("MAILTO")
	recipients, _ := cronmail.ParseRecipients(cmp.Or(mailTo, j.mailUser)) // An invalid MAILTO is an unsupported setting.
	return recipients
}

// findMailUser returns the value of a job's mailUser. Many machines have no sendmail, so its absence causes no warning here.
func (p *parser) findMailUser(job *Job) string {
	_, hasMailTo := job.Variable("MAILTO")
	switch {
	case hasMailTo || job.Crontab == "" || p.machine.CheckSendmail(job) != nil:
		return ""
	case job.User == "":
		return p.machine.OwnUser()
	case p.machine.CheckUser(job.User) != nil:
		return ""
	}
	return job.User
}
