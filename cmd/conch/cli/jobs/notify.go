package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

const (
	// maxMessagesPerPass keeps an outage of all jobs from flooding a chat.
	maxMessagesPerPass = 20
	// maxNotifiedNameBytes is the length of the longest job name. Only an invalid record can have a longer one, which is cut.
	maxNotifiedNameBytes = 512
)

func jobsNotify() *cobra.Command {
	return &cobra.Command{
		Use: "notify [PREFIX] -- CMD [ARG…]", Short: "Send a message when a job fails, is late or recovers, and for cluster warnings",
		Annotations: app.Traits{FirstArg: app.JobName}.Annotations(),
		Long: `Runs CMD once for each job whose alert has begun, changed or ended, and likewise for each warning of conch
status that your identity may see. A lasting alert is repeated once a day. CMD reads the message, which
is one line, from standard input. CONCH_JOB has the job's name, or "(cluster)" for a warning.
CONCH_JOB_STATE has the job's state, "removed", or for a warning "warning" and then "ok". Any client can
choose a job's name, so put these variables in double quotes.

PREFIX selects jobs, locks and elections by name. Without PREFIX, the command covers all jobs that your
identity may read.

A pass sends at most 20 messages, and leaves the others to the next pass. If CMD fails, the pass sends
the other messages and then fails, and the next pass repeats the message.

Run this command as a job, so that only one machine sends. A job may run it several times with different
command lines, and each CMD gets all messages. Outside a job, only the first CMD gets a message. The
command needs permission to read and write the keys under PREFIXnotified/, which record what was sent.
Without PREFIX, an identity that is limited to a path keeps these keys under that path. If a role or a
quota rejects the record of a job's message, the pass fails without sending that message.`,
		Example: `  conch jobs notify -- sh -c 'mail -s "Conch job $CONCH_JOB: $CONCH_JOB_STATE" ops@example.com'
  conch jobs notify team-a/ -- ./send-to-chat`,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash < 0 || dash > 1 || dash == len(args) {
				return app.UsageErrorf("expected at most one PREFIX, and then -- and the command that sends a message")
			}
			return nil
		},
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			dash := a.Cmd.ArgsLenAtDash()
			n := notifier{a: a, prefix: strings.Join(args[:dash], ""), command: args[dash:]}
			n.sender, _ = a.Getenv("CONCH_LOCK")
			var err error
			n.path, err = child.Lookup(n.command[0]) // A missing command must fail before the first job does.
			if err != nil {
				return run.WithStartExitCode(err)
			}
			return a.WithClient(ctx, func(untilTimeout context.Context, c *sdk.Client) error {
				if err := n.prepare(untilTimeout, c); err != nil {
					return err
				}
				if err := n.findJobChanges(ctx, c); err != nil {
					return err
				}
				statusErr := n.findWarningChanges(ctx, c)    // A failure must not hold back the messages about jobs.
				if n.keys.isRepeat && len(n.messages) == 0 { // With messages, this is a retry of a pass that has failed.
					return cmp.Or(statusErr, errSameCommand)
				}
				return cmp.Or(n.applyChanges(ctx), statusErr)
			})
		}),
	}
}

// notifier makes one pass of conch jobs notify.
type notifier struct {
	a       *app.App
	prefix  string   // the argument PREFIX
	sender  string   // the job that runs this command; may be empty
	command []string // sends one message
	path    string   // of the command's binary

	// prepare sets these fields.
	scope  alertScope
	keys   alertKeys
	unsent map[string]uint64 // see alertKeys.readUnsent

	// findJobChanges and findWarningChanges set these fields.
	messages     []alertChange
	silent       []alertChange // the changes without a message
	alertingJobs int

	hasSent bool
}

// ownSlot identifies the command, and the run of the job that makes this pass. Under conch lock or conch elect, a loop may make many
// passes with one token.
func (n *notifier) ownSlot() commandSlot {
	own := commandSlot{Command: hashCommand(n.command)}
	if period, _ := n.a.Getenv("CONCH_PERIOD"); period != "" {
		own.Run, _ = n.a.Getenv("CONCH_TOKEN")
	}
	return own
}

// prepare finds the jobs and the keys of the pass.
func (n *notifier) prepare(ctx context.Context, c *sdk.Client) (err error) {
	n.scope = scopeOfPrefix(n.prefix)
	if n.prefix == "" {
		n.scope, err = findScope(ctx, c, n.sender)
		if err != nil {
			return err
		}
	}
	n.keys = alertKeys{client: c, timeout: n.a.Global.Timeout, sender: n.scope.senderKey(n.sender)}
	if err := n.keys.takeSlot(ctx, n.ownSlot()); err != nil {
		return err
	}
	if err := n.keys.checkWritable(ctx); err != nil { // The pass must fail before the first job does.
		return err
	}
	n.unsent, err = n.keys.readUnsent(ctx)
	return err
}

// findJobChanges compares the jobs with the alerts that were sent.
func (n *notifier) findJobChanges(ctx context.Context, c *sdk.Client) error {
	ctx, cancel := n.a.WithPageTimeout(ctx)
	defer cancel()
	sent, err := n.keys.read(ctx)
	if err != nil {
		return err
	}
	visit := func(j report.Job) {
		name := j.Name[:min(len(j.Name), maxNotifiedNameBytes)]
		status := statusOf(&j, name == n.sender)
		before, hasKeys := sent[name]
		delete(sent, name)
		change := compareAlert(before, status)
		change.name, change.subject, change.event = name, j.Coverage.WithPosition(name), findEvent(change, before, status)
		n.addChange(change, before, hasKeys)
		if status.alert != "" {
			n.alertingJobs++
		}
	}
	for _, names := range n.scope.jobs {
		for _, err := range jobPages(ctx, n.a, c, names, visit) {
			if err != nil {
				return err
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sent)) {
		if n.scope.hasJob(name) { // A job that the identity may no longer read has not been removed.
			visit(report.Job{Name: name})
		}
	}
	return nil
}

// addChange adds a change to the pass, unless there is nothing to send or to write. before is the stored record, if hasKeys is set.
func (n *notifier) addChange(change alertChange, before sentAlert, hasKeys bool) {
	change.isRecorded = hasKeys
	if change.text != "" {
		n.messages = append(n.messages, change)
	} else if hasKeys && (change.record != before || before.State == "") {
		n.silent = append(n.silent, change)
	}
}

// selectMessages returns the messages that the pass sends, in their order. Messages that could not be sent come last, and take turns, so
// that they block no other message even if the command hangs. The reminders of an old outage must not delay a new alert either. A warning
// precedes the jobs, because it may be the cause of their alerts.
func (n *notifier) selectMessages() []alertChange {
	rank := func(m alertChange) int {
		switch {
		case m.isReminder:
			return 2
		case m.isStatusWarning:
			return 0
		}
		return 1
	}
	messages := slices.SortedStableFunc(slices.Values(mergeEvents(n.messages)), func(a, b alertChange) int {
		return cmp.Or(cmp.Compare(n.unsent[a.key()], n.unsent[b.key()]), cmp.Compare(rank(a), rank(b)))
	})
	if left := len(messages) - maxMessagesPerPass; left > 0 {
		messages = messages[:maxMessagesPerPass]
		messages[len(messages)-1].text += fmt.Sprintf("; %s alerting in total, and %s left for the next pass",
			report.Count(n.alertingJobs, "job"), report.Count(left, "message"))
		n.a.Notify("left %s for the next pass", report.Count(left, "message"))
	}
	return messages
}

// applyChanges sends the messages, and updates the keys. After a failure, the other messages are still sent.
func (n *notifier) applyChanges(ctx context.Context) error {
	var sendErr error
	for _, m := range n.selectMessages() {
		switch err := n.deliver(ctx, m); {
		case ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case sendErr == nil:
			sendErr = err
		case err != nil:
			n.a.NotifyAlways("%v", err)
		}
	}
	for _, change := range n.silent {
		if n.keys.optionalErr == nil || change.record.State == "" { // Any other silent change is only in the details.
			n.keys.write(ctx, change)
		}
	}
	for _, m := range n.messages {
		delete(n.unsent, m.key())
	}
	for key := range n.unsent { // These messages are no longer due.
		n.keys.clearUnsent(ctx, key)
	}
	if n.hasSent && n.keys.writeErr == nil && n.keys.optionalErr != nil { // cron would mail a warning of every pass.
		n.a.NotifyAlways("reminders, cluster warnings and a second command need permission and quota for more keys under %s: %s",
			app.Quote(n.scope.prefix+notifiedPath), report.Escape(n.keys.optionalErr.Error()))
	}
	return cmp.Or(sendErr, n.keys.writeErr, n.keys.stateErr)
}

// deliver records a message after sending it, so a crash may repeat a message, but loses none. It sends no message whose record a role or a
// quota rejects, because every pass would repeat that message. That is an error only for a job, because the keys of warnings are optional.
func (n *notifier) deliver(ctx context.Context, m alertChange) error {
	if !m.isStatusWarning && !m.isRecorded {
		if err := n.keys.probeState(ctx, m.name); err != nil {
			return fmt.Errorf("the message about job %s was not sent, because it cannot be recorded: %w", app.Quote(m.name), err)
		}
	}
	isMarked := n.keys.markUnsent(ctx, m)
	if !isMarked && m.isStatusWarning && (!m.isRecorded || errors.Is(n.keys.optionalErr, sdk.ErrPermissionDenied)) {
		return nil
	}
	if err := n.send(ctx, m); err != nil {
		subject := "job " + app.Quote(m.name)
		if m.isStatusWarning {
			subject = "the warning " + app.Quote(m.name)
		}
		return fmt.Errorf("the message about %s was not sent, and the next pass repeats it: %s: %w",
			subject, report.Escape(n.command[0]), err)
	}
	n.hasSent = true
	if isMarked {
		n.keys.clearUnsent(ctx, m.key())
	}
	for _, told := range append(m.alike, m) {
		n.keys.write(ctx, told)
	}
	return nil
}

// send passes a message only as input and in variables, because any client can choose the name of a job.
func (n *notifier) send(ctx context.Context, m alertChange) error {
	subject, line := m.name, "job "+m.subject+" "+m.text
	if m.isStatusWarning {
		subject, line = warningSubject, m.text
	}
	cmd := exec.CommandContext(ctx, n.path)
	cmd.Args, cmd.Err = n.command, nil // child.Lookup accepts a binary that a dot in PATH has found.
	cmd.Env = n.a.ChildEnvironment(nil, app.JobVariable+"="+blankControlCharacters(subject), app.JobStateVariable+"="+m.state)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(blankControlCharacters(line)+"\n"), n.a.Out, n.a.Err
	return cmd.Run()
}

// blankControlCharacters returns one line of valid UTF-8, which can neither add a header to a mail nor pose as a second message.
func blankControlCharacters(text string) string {
	return strings.Map(func(c rune) rune {
		if unicode.In(c, unicode.Cc, unicode.Zl, unicode.Zp) {
			return ' '
		}
		return c
	}, text)
}
