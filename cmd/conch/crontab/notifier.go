package crontab

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
)

const (
	// noticeDelay is how long the notifier waits after a change, so that one mail covers the jobs that are due together.
	noticeDelay = 5 * time.Second
	// maxNoticeJobs limits the jobs that a mail names, and maxNoticeCauseBytes limits the cause of each.
	maxNoticeJobs       = 20
	maxNoticeCauseBytes = 1000
)

// Mailer sends the mails about the replica itself. It remembers across restarts who was told of a failure.
type Mailer interface {
	// Send mails a text with the settings of a job, and returns when sendmail has ended. It logs its failures.
	Send(job *Job, address, subject, text string)
	// IsFailureReported reports whether the latest mail to an address, possibly from an earlier process, has reported a failure.
	IsFailureReported(address string) bool
	// SetFailureReported changes the result of IsFailureReported.
	SetFailureReported(address string, isTold bool) error
}

// notifier mails MAILTO when the replica first leaves out a due time, and when the replica works again. It needs no cluster.
type notifier struct {
	scheduler       *Scheduler
	failureReported map[string]bool // by address; it caches Mailer.IsFailureReported, and also works if Mailer.SetFailureReported fails
}

// startNotifier starts to track the replica's health, and to mail it.
func (s *Scheduler) startNotifier() *notifier {
	ctx, cancel := context.WithCancel(context.Background())
	s.health, s.stopNotifier = newHealth(), cancel
	n := &notifier{scheduler: s, failureReported: map[string]bool{}}
	s.workers.Go(func() { n.run(ctx) })
	return n
}

// run sends the mails that the replica's health asks for, until ctx ends.
func (n *notifier) run(ctx context.Context) {
	health := n.scheduler.health
	for {
		select {
		case <-health.changed:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(noticeDelay):
		case <-ctx.Done():
			return
		}
		byAddress := groupByAddress(health.report())
		maps.DeleteFunc(n.failureReported, func(address string, _ bool) bool { return byAddress[address] == nil })
		for address, jobs := range byAddress {
			n.notify(address, jobs)
		}
	}
}

// notify sends an address the mails that the state of its jobs asks for.
func (n *notifier) notify(address string, jobs []jobReport) {
	s := n.scheduler
	if _, isCached := n.failureReported[address]; !isCached {
		n.failureReported[address] = s.Mailer.IsFailureReported(address)
	}
	setTold := func(isTold bool) {
		n.failureReported[address] = isTold
		_ = s.Mailer.SetFailureReported(address, isTold) // At worst, a restart repeats or omits a mail.
	}
	if !n.failureReported[address] && slices.ContainsFunc(jobs, func(j jobReport) bool { return j.isLeftOut }) {
		setTold(true)
		n.sendFailure(address, jobs, "conch cron keeps trying, and sends one more mail when it works again.")
	}
	if n.failureReported[address] && !slices.ContainsFunc(jobs, func(j jobReport) bool { return !j.works }) {
		setTold(false)
		s.Mailer.Send(jobs[0].job, address, "this machine can run its jobs again",
			"This machine can run its jobs again. To see which runs are missing, run: conch jobs ls --check\n")
	}
}

// notifyOfExit tells each address that the replica exits because all its jobs are denied. A restart loop must not flood the address, so
// there is no mail unless the next process will know of it.
func (n *notifier) notifyOfExit() {
	s := n.scheduler
	for address, jobs := range groupByAddress(s.health.report()) {
		if s.Mailer.IsFailureReported(address) {
			continue
		}
		if err := s.Mailer.SetFailureReported(address, true); err != nil {
			s.Warn("sending no mail to %s, because each restart would repeat it: %v", address, err)
			continue
		}
		n.sendFailure(address, jobs, "conch cron has exited. It sends one more mail when a later start works.")
	}
}

func (n *notifier) sendFailure(address string, jobs []jobReport, outlook string) {
	failing := slices.DeleteFunc(slices.Clone(jobs), func(j jobReport) bool { return j.failure == nil })
	if len(failing) == 0 {
		return
	}
	var text strings.Builder
	text.WriteString("This machine could not run these jobs. Another replica may have run them.\n\n")
	for _, j := range failing[:min(len(failing), maxNoticeJobs)] {
		fmt.Fprintf(&text, "%s: %.*s\n", report.Escape(j.job.Name), maxNoticeCauseBytes, n.scheduler.Messages.DescribeError(j.failure))
	}
	if more := len(failing) - maxNoticeJobs; more > 0 {
		fmt.Fprintf(&text, "and %d more\n", more)
	}
	text.WriteString("\n" + outlook + "\n")
	n.scheduler.Mailer.Send(failing[0].job, address, "this machine could not run "+report.Count(len(failing), "job"), text.String())
}

// groupByAddress returns the jobs of each recipient.
func groupByAddress(jobs []jobReport) map[string][]jobReport {
	byAddress := map[string][]jobReport{}
	for _, j := range jobs {
		for _, address := range slices.Compact(slices.Sorted(slices.Values(j.job.Recipients()))) {
			byAddress[address] = append(byAddress[address], j)
		}
	}
	return byAddress
}
