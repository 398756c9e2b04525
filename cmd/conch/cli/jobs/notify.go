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
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/pagetimer"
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
		Long: `Makes one pass over the jobs, and runs CMD once for each job whose alert has begun, changed or ended.
CMD reads the message from standard input. The message is one line with the job's name and the cause.
A pass sends at most 20 messages, and leaves the others to the next pass. If CMD fails, this command
fails too, and the next pass repeats the message.

Run this command as a job, so that only one machine sends. The keys PREFIXnotified/SENDER/NAME record
what was sent, so the command needs permission to read and write them. SENDER is the name of the job
that runs this command, or "default".`,
		Example: "  conch jobs notify -- mail -s 'Conch job' ops@example.com\n  conch jobs notify team-a/ -- ./send-to-chat",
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
			return a.WithListingClient(ctx, func(listing context.Context, c *sdk.Client) error {
				messages, err := n.findMessages(listing, c)
				if err != nil {
					return err
				}
				return n.sendAll(ctx, c, messages)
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
}

// jobMessage tells of a change of one job's alert.
type jobMessage struct {
	name, text string
	state      string // the state to record once the message is sent; empty if the alert has ended
}

// keyPrefix returns the prefix of the keys with the alerts that were sent. The sender has no slash there, so that no sender's keys are
// among those of another sender.
func (n *notifier) keyPrefix() string {
	return n.prefix + "notified/" + url.PathEscape(cmp.Or(n.sender, "default")) + "/"
}

// findMessages compares the jobs with the alerts that were sent.
func (n *notifier) findMessages(ctx context.Context, c *sdk.Client) (messages []jobMessage, err error) {
	sent := map[string]string{} // the state, by job name
	for page, err := range pagetimer.EachPage(ctx, c.RangePages(ctx, sdk.Prefix(n.keyPrefix()))) {
		if err != nil {
			return nil, err
		}
		for _, kv := range page.KVs {
			sent[strings.TrimPrefix(kv.Key, n.keyPrefix())] = string(kv.Value)
		}
	}
	visit := func(j report.Job) {
		name := j.Name[:min(len(j.Name), maxNotifiedNameBytes)]
		if m, ok := messageFor(name, j.State(), sent[name]); ok && name != n.sender {
			messages = append(messages, m)
		}
		delete(sent, name)
	}
	for _, err := range jobPages(ctx, n.a, c, n.prefix, visit) {
		if err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sent)) {
		m, _ := messageFor(name, report.JobState{}, sent[name])
		messages = append(messages, m)
	}
	return messages, nil
}

// messageFor returns the message about a job, given the state of its last alert, or "". ok is false if there is nothing to tell.
func messageFor(name string, now report.JobState, sentState string) (m jobMessage, ok bool) {
	switch {
	case now.Alert != "":
		return jobMessage{name, now.Alert, now.State}, now.State != sentState
	case now.State == jobrecord.StateRetrying.String(): // The next attempt decides whether an earlier alert has ended.
		return m, false
	case now.State == jobrecord.StatePaused.String():
		m.text = "was paused"
	case now.State == "":
		m.text = "was removed"
	default:
		m.text = "has recovered"
	}
	m.name = name
	return m, sentState != ""
}

// sendAll records each message after sending it, so a crash may repeat a message, but loses none. If the cluster rejects the
// records, the other messages are still sent.
func (n *notifier) sendAll(ctx context.Context, c *sdk.Client, messages []jobMessage) (recordErr error) {
	for _, m := range messages[:min(len(messages), maxMessagesPerPass)] {
		if err := n.send(ctx, m); err != nil {
			return fmt.Errorf("the message about job %s was not sent, and the next pass repeats it: %s: %w",
				app.Quote(m.name), report.Escape(n.command[0]), err)
		}
		if recordErr == nil { // Further attempts would each take their timeout.
			recordErr = n.record(ctx, c, m)
		}
	}
	if left := len(messages) - maxMessagesPerPass; left > 0 {
		n.a.Notify("left %s for the next pass", report.Count(left, "message"))
	}
	return recordErr
}

// send passes a message only as input, because any client can choose the name of a job.
func (n *notifier) send(ctx context.Context, m jobMessage) error {
	line := strings.Map(func(c rune) rune {
		if unicode.In(c, unicode.Cc, unicode.Zl, unicode.Zp) {
			return ' '
		}
		return c
	}, "job "+m.name+" "+m.text)
	cmd := exec.CommandContext(ctx, n.path)
	cmd.Args, cmd.Err = n.command, nil // child.Lookup accepts a binary that a dot in PATH has found.
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = n.a.Environ(), strings.NewReader(line+"\n"), n.a.Out, n.a.Err
	return cmd.Run()
}

func (n *notifier) record(ctx context.Context, c *sdk.Client, m jobMessage) (err error) {
	ctx, cancel := n.a.WithPageTimeout(ctx)
	defer cancel()
	if key := n.keyPrefix() + m.name; m.state == "" {
		_, err = c.Delete(ctx, sdk.One(key))
	} else {
		_, err = c.Put(ctx, key, []byte(m.state))
	}
	return err
}
