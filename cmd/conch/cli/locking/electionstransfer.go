package locking

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/internal/errcode"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

// electionTransfer is one invocation of conch elections transfer.
type electionTransfer struct {
	leaderAction
	to string // the value of --to
}

func electionsTransfer() *cobra.Command {
	f := &electionTransfer{op: "transfer", pastTense: "transferred"}
	c := &cobra.Command{
		Use: "transfer NAME --to CANDIDATE", Short: "Transfer the leadership to a waiting candidate",
		Annotations: app.Traits{FirstArg: app.ElectionName}.Annotations(),
		Long: `Makes CANDIDATE the leader, regardless of its queue position. CANDIDATE is the session ID of a waiting
candidate, or its --value if no other connected candidate has that value. If no candidate matches, or the
candidate is disconnected, nothing changes. If --preempt would undo the transfer, the command warns, and
asks for confirmation in a terminal.

CANDIDATE is elected when the old leader confirms its stop, or when the rest of its TTL and its lock delay
have passed. If the old leader is down, end that wait with conch elections resign --force. From feature
level 8 on, the transfer ends the old leader's minimum term (--at-least).

` + leaderTokenHelp,
		Example: `  conch elections show primary       # list the candidates
  conch elections transfer primary --to 23 --reason "host a is drained"
  conch elections transfer primary --to 10.0.0.8:5432`,
		Args: app.NameAndArgs(),
		RunE: app.RunWithApp(f.run),
	}
	f.addTokenFlag(c)
	f.addReasonFlag(c)
	c.Flags().StringVar(&f.to, "to", "", "the new leader: a waiting `CANDIDATE`'s session ID or unique value")
	return c
}

func (f *electionTransfer) run(ctx context.Context, a *app.App, args []string) error {
	if err := f.check(a, args[0]); err != nil {
		return err
	}
	if f.to == "" {
		return app.UsageErrorf("--to is required: list the candidates with %s", shellcmd.Format("conch elections show %s", f.name))
	}
	return a.WithClient(ctx, func(untilTimeout context.Context, c *sdk.Client) error {
		token, err := f.leaderToken(untilTimeout, c)
		if err != nil {
			return err
		}
		session, err := resolveCandidate(untilTimeout, c, f.name, f.to)
		if err != nil {
			return err
		}
		before, _ := c.ShowElection(untilTimeout, f.name) // A role that may not observe the election gets no warning.
		preemption, isPreempted := f.warn(before, session)
		if isPreempted && !f.confirm() {
			return errors.New("the leadership was not transferred")
		}
		ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout) // The user's time to answer does not count.
		defer cancel()
		next, err := admin.New(c).TransferElection(ctx, f.name, token, session, f.reason)
		if err != nil {
			return err
		}
		result := report.Intervention{
			Text:     fmt.Sprintf("%s is led by session %d, token %d", f.name, session, next.Token),
			Fields:   map[string]any{"name": f.name, "session": session, "token": next.Token},
			Stopping: next.Stopping, Outcome: "it passes on", ForceCommand: f.forceCommand(token),
		}
		if next.Token == 0 {
			result.Text = fmt.Sprintf("%s will be led by session %d", f.name, session)
			if isPreempted && preemption.SkipsChosen() {
				result.Text = fmt.Sprintf("%s will be led by %s, which preempts session %d", f.name, preemption.Preemptor, session)
			}
			f.addMinHold(ctx, c, token, &result)
		}
		return a.StdoutPrinter().Intervention(result)
	})
}

// warn prints what speaks against a transfer to a session, and returns the preemption that would undo the transfer. It prints nothing
// for a disconnected candidate, because the transfer then fails.
func (f *electionTransfer) warn(e sdk.ElectionInfo, session sdk.SessionID) (p advice.Preemption, isPreempted bool) {
	chosen, ok := findCandidate(e, session)
	if !ok || chosen.DisconnectedMillis > 0 || e.Leader == nil {
		return p, false
	}
	if chosen.OverdueMillis > 0 {
		f.a.NotifyAlways(
			"warning: session %d was last heard %s ago, and may be down: if so, %s has no working leader until that session expires",
			session, report.Duration(time.Duration(chosen.OverdueMillis)*time.Millisecond), report.Escape(f.name))
	}
	if chosen.Preemptor == 0 {
		return p, false
	}
	preemptor, isWaiting := findCandidate(e, chosen.Preemptor)
	p.IsLeader = !isWaiting && chosen.Preemptor == e.Leader.Session
	if p.IsLeader {
		preemptor.Labels = e.Leader.Labels
	}
	p.Chosen, p.Preemptor = advice.NameCandidates(uint64(session), chosen.Labels, uint64(chosen.Preemptor), preemptor.Labels)
	p.Tenure = time.Duration(chosen.TenureMillis) * time.Millisecond
	f.a.NotifyAlways("warning: %s", report.Escape(p.Warning()))
	return p, true
}

func findCandidate(e sdk.ElectionInfo, session sdk.SessionID) (c sdk.Candidate, ok bool) {
	i := slices.IndexFunc(e.Candidates, func(w sdk.Candidate) bool { return w.Session == session })
	if i < 0 {
		return c, false
	}
	return e.Candidates[i], true
}

// confirm asks the user whether to go on. Without a terminal, nobody can answer, and the result is true.
func (f *electionTransfer) confirm() bool {
	if in, ok := f.a.In.(*os.File); !ok || !app.IsTerminal(in) || !f.a.ErrTerminal {
		return true
	}
	fmt.Fprint(f.a.Err, "Transfer the leadership anyway? [y/N] ")
	answer, _ := bufio.NewReader(f.a.In).ReadString('\n') // The end of the input means no.
	return slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer)))
}

// addMinHold replaces the promise of a result if the election waits for the minimum hold time of the old leader, as it does at feature
// level 7. The election shows that time only if it outlasts the wait for the old leader's stop.
func (f *electionTransfer) addMinHold(ctx context.Context, c *sdk.Client, token sdk.Token, result *report.Intervention) {
	e, err := c.ShowElection(ctx, f.name)
	if err != nil || e.Token != token || e.DelayedUntil == nil {
		return
	}
	const roundingMargin = time.Second
	remaining, stopping := time.Until(*e.DelayedUntil), cmp.Or(e.Stopping, &sdk.StoppingHolder{})
	if remaining < time.Duration(stopping.RemainingMillis)*time.Millisecond+roundingMargin {
		return
	}
	result.MinHold = remaining
	result.MinHoldCommand = app.InSelectedCell(f.a,
		shellcmd.Format("conch elections resign %s --token=%s --reason=%s", f.name, token.String(), f.reason))
}

// resolveCandidate returns the session that --to selects. A number is a session ID, and other text must be the value of exactly
// one connected candidate. A standby that has crashed and restarted has a second, disconnected candidate with the same value.
func resolveCandidate(ctx context.Context, c *sdk.Client, name, to string) (sdk.SessionID, error) {
	if id, err := strconv.ParseUint(to, 10, 64); err == nil {
		return sdk.SessionID(id), nil
	}
	e, err := c.ShowElection(ctx, name)
	if err != nil {
		return 0, err
	}
	found := slices.DeleteFunc(slices.Clone(e.Candidates), func(w sdk.Candidate) bool { return string(w.Value) != to })
	connected := slices.DeleteFunc(slices.Clone(found), func(w sdk.Candidate) bool { return w.DisconnectedMillis > 0 })
	var reason string
	switch {
	case len(connected) == 1:
		return connected[0].Session, nil
	case e.CandidateCount == 0:
		reason = "the election has no waiting candidates: start one first"
	case e.CandidateCount == e.DisconnectedCount:
		reason = "all waiting candidates are disconnected: start a candidate first"
	case len(connected) == 0 && len(found) > 0:
		reason = fmt.Sprintf("the candidate with the value %s is disconnected: choose a connected candidate", app.Quote(to))
	default:
		count := strconv.Itoa(len(connected))
		if len(e.Candidates) < e.CandidateCount {
			count += fmt.Sprintf(" of the first %d", len(e.Candidates))
		}
		reason = fmt.Sprintf("%s candidates have the value %s, expected exactly 1: pass a session ID instead", count, app.Quote(to))
	}
	return 0, &sdk.Error{Op: "transfer", Name: name, Code: errcode.NotFound, Definite: true, Message: reason}
}
