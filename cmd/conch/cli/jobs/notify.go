package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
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
		Use: "notify [PREFIX] -- CMD [ARG…]", Short: "Send a message for each job that fails, is late or recovers",
		Annotations: app.Traits{FirstArg: app.JobName}.Annotations(),
		Long: `Makes one pass over the jobs, and runs CMD once for each job whose alert has begun, changed or ended. A
lasting alert is repeated once a day. CMD reads the message from standard input. The message is one line
with the job's name and the cause. CONCH_JOB has the name, and CONCH_JOB_STATE has the job's state, or
"removed". Any client can choose a job's name, so put these variables in double quotes.

A pass sends at most 20 messages. The last message counts the others, which are left to the next pass.
If CMD fails, this command fails too, and the next pass repeats the message.

Run this command as a job, so that only one machine sends. A job may run it several times with different
command lines, and each CMD gets all messages. Outside a job, only the first CMD gets a message. The
command needs permission to read and write the keys under PREFIXnotified/, which record what was sent.`,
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
				n.keys = alertKeys{client: c, sender: n.prefix + "notified/" + url.PathEscape(cmp.Or(n.sender, "default"))}
				if err := n.keys.takeSlot(untilTimeout, n.ownSlot()); err != nil {
					return err
				}
				if err := n.findChanges(ctx, c); err != nil {
					return err
				}
				if n.keys.isRepeat && len(n.messages) == 0 { // With messages, this is a retry of a pass that has failed.
					return errSameCommand
				}
				return n.applyChanges(ctx)
			})
		}),
	}
}

// notifier makes one pass of conch jobs notify.
type notifier struct {
	a       *app.App
	prefix  string   // of the jobs
	sender  string   // the job that runs this command; may be empty
	command []string // sends one message
	path    string   // of the command's binary
	keys    alertKeys

	// findChanges sets the remaining fields.
	messages     []alertChange
	silent       []alertChange // the changes without a message
	alertingJobs int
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

// findChanges compares the jobs with the alerts that were sent.
func (n *notifier) findChanges(ctx context.Context, c *sdk.Client) error {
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
		change.name = name
		if change.text != "" {
			n.messages = append(n.messages, change)
		} else if hasKeys && (change.record != before || before.State == "") {
			n.silent = append(n.silent, change)
		}
		if status.alert != "" {
			n.alertingJobs++
		}
	}
	for _, err := range jobPages(ctx, n.a, c, n.prefix, visit) {
		if err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sent)) {
		visit(report.Job{Name: name})
	}
	return nil
}

// applyChanges records each message after sending it, so a crash may repeat a message, but loses none. If the cluster rejects the
// records, the other messages are still sent.
func (n *notifier) applyChanges(ctx context.Context) error {
	var news, reminders []alertChange
	for _, m := range n.messages {
		if m.isReminder {
			reminders = append(reminders, m)
		} else {
			news = append(news, m)
		}
	}
	messages := append(news, reminders...) // The reminders of an old outage must not delay a new alert.
	if left := len(messages) - maxMessagesPerPass; left > 0 {
		messages = messages[:maxMessagesPerPass]
		messages[len(messages)-1].text += fmt.Sprintf("; %s alerting in total, and %s left for the next pass",
			report.Count(n.alertingJobs, "job"), report.Count(left, "message"))
		n.a.Notify("left %s for the next pass", report.Count(left, "message"))
	}
	for _, m := range messages {
		if err := n.send(ctx, m); err != nil {
			return fmt.Errorf("the message about job %s was not sent, and the next pass repeats it: %s: %w",
				app.Quote(m.name), report.Escape(n.command[0]), err)
		}
		n.record(ctx, m)
	}
	for _, change := range n.silent {
		if n.keys.optionalErr == nil || change.record.State == "" { // Any other silent change is only in the details.
			n.record(ctx, change)
		}
	}
	if len(messages) > 0 && n.keys.writeErr == nil && n.keys.optionalErr != nil { // cron would mail a warning of every pass.
		n.a.NotifyAlways("reminders and a second command need permission and quota for more keys under %s: %s",
			app.Quote(n.prefix+"notified/"), report.Escape(n.keys.optionalErr.Error()))
	}
	return n.keys.writeErr
}

// send passes a message only as input and in variables, because any client can choose the name of a job.
func (n *notifier) send(ctx context.Context, m alertChange) error {
	cmd := exec.CommandContext(ctx, n.path)
	cmd.Args, cmd.Err = n.command, nil // child.Lookup accepts a binary that a dot in PATH has found.
	cmd.Env = n.a.ChildEnvironment(nil, app.JobVariable+"="+blankControlCharacters(m.name), app.JobStateVariable+"="+m.state)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(blankControlCharacters("job "+m.name+" "+m.text)+"\n"), n.a.Out, n.a.Err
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

func (n *notifier) record(ctx context.Context, change alertChange) {
	ctx, cancel := n.a.WithPageTimeout(ctx)
	defer cancel()
	n.keys.write(ctx, change.name, change.record)
}
