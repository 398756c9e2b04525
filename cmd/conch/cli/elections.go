package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func electionsCommand() *cobra.Command {
	return group("elections", "See who leads, and act for leaders", "  conch elections ls\n  conch elections observe primary",
		lsCommand("elections", "List elections that have a leader, or whose last leader is known",
			"  conch elections ls\n  conch elections ls db/ -o json | jq -r '.elections[] | select(.leader) | .name'", (*sdk.Client).ElectionPages, (*report.Printer).Elections),
		showCommand("Show the leader of an election and its candidates, in order",
			"  conch elections show primary\n  conch elections show primary -o json | jq -r .leader.value", (*sdk.Client).ShowElection, (*report.Printer).Election),
		historyCommand("Show who led an election, from when to when, and how it ended", "  conch elections history primary --limit 20",
			"at most the newest `N` (default 1000)", (*sdk.Client).ElectionHistory, (*report.Printer).LeaderHistory),
		electionsObserve(), electionsProclaim(), electionsResign(), electionsTransfer())
}

func electionsObserve() *cobra.Command {
	var from uint64
	var prefix, mustExist bool
	c := &cobra.Command{
		Use: "observe NAME", Short: "Print a line for every leader, in order, as they come",
		Long: `Observe prints the present leader and then a line for every change: the revision, the
token, who leads and what it proclaims. It misses none and repeats none, also over lost
connections. A leader that proclaims another value gets another line with its token;
"no leader" says how the last one ended.

An election that never had a leader can be observed, too: standard error says that it is
unknown, and its first leader is shown when it comes. With --must-exist it is refused.`,
		Example: "  conch elections observe primary\n  conch elections observe db/ --prefix --from-revision 1 -o json",
		Args:    exactly("NAME"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if !prefix || args[0] != "" {
				if err := checkName("NAME", args[0]); err != nil {
					return err
				}
			}
			if prefix && mustExist {
				return usage("--prefix and --must-exist: only one of them is allowed")
			}
			return a.follow(ctx, func(ctx context.Context, c *sdk.Client) error {
				observe := c.Observe
				if prefix {
					observe = c.ObservePrefix
				} else if _, err := c.ShowElection(ctx, args[0]); errors.Is(err, sdk.ErrNotFound) {
					err = named(err, "observe", args[0])
					if mustExist {
						return err
					}
					a.say("%s; waiting for its first leader", a.explain(err))
				}
				for change, err := range observe(ctx, args[0], sdk.FromRevision(from), a.reportConnection()) {
					if err != nil {
						return err
					}
					if err := a.results().LeaderChange(change, prefix); err != nil {
						return err
					}
				}
				return nil
			})
		}),
	}
	c.Flags().Uint64Var(&from, "from-revision", 0, "every change from revision `R` on (default: the present leader, then changes)")
	c.Flags().BoolVar(&prefix, "prefix", false, "all elections whose names begin with NAME")
	c.Flags().BoolVar(&mustExist, "must-exist", false, "refuse an election that is unknown")
	return c
}

// actsFor is the text of --token.
const actsFor = `Without --token it acts for CONCH_TOKEN where CONCH_ELECTION is NAME, as in a command
under conch elect, and otherwise for the present leader. It is refused when that one does not
lead any more: the next leader is not affected by mistake.`

// forLeader is a command that acts for the leader of an election.
type forLeader struct {
	op    string // for messages
	did   string // in the reason, when none is given
	token string // --token

	reason string
	a      *App
	name   string // of the election
}

func (f *forLeader) tokenFlag(c *cobra.Command) {
	c.Flags().StringVar(&f.token, "token", "", "act for the leader with token `T` only")
	setEnv(c.Flags(), "token", "CONCH_LEADER_TOKEN")
}

func (f *forLeader) reasonFlag(c *cobra.Command) {
	c.Flags().StringVar(&f.reason, "reason", "", "why, as `TEXT` of at most 256 bytes (default: who did it)")
}

// check refuses wrong arguments before anything is asked of a cluster.
func (f *forLeader) check(a *App, name string) error {
	f.a, f.name = a, name
	if f.token != "" {
		if _, err := parseNumber("--token", f.token); err != nil {
			return err
		}
	}
	if f.reason != "" {
		return checkReason(f.reason)
	}
	labels := ownLabels(nil, false)
	f.reason = fit(fmt.Sprintf("%s by %s on %s", f.did, labels["user"], labels["host"]))
	return nil
}

// leader is the token of the leader to act for.
func (f *forLeader) leader(ctx context.Context, c *sdk.Client) (sdk.Token, error) {
	what, token := "--token", f.token
	if election, _ := f.a.Getenv("CONCH_ELECTION"); token == "" && election == f.name {
		what = "CONCH_TOKEN"
		token, _ = f.a.Getenv(what)
	}
	if token != "" || what != "--token" {
		t, err := parseNumber(what, token)
		return sdk.Token(t), err
	}
	e, err := c.ShowElection(ctx, f.name)
	if err != nil {
		return 0, named(err, f.op, f.name)
	}
	if e.Leader == nil {
		return 0, &sdk.Error{Op: f.op, Name: f.name, Code: sdk.CodeNotFound, Definite: true, Message: "it has no leader"}
	}
	return e.Leader.Token, nil
}

// own is the session that leads with the token, when this is run under its
// leadership by conch elect; 0: it is not.
func (f *forLeader) own(token sdk.Token) sdk.SessionID {
	election, _ := f.a.Getenv("CONCH_ELECTION")
	own, _ := f.a.Getenv("CONCH_TOKEN")
	text, _ := f.a.Getenv("CONCH_SESSION")
	session, err := strconv.ParseUint(text, 10, 64)
	if err != nil || election != f.name || own != token.String() {
		return 0
	}
	return sdk.SessionID(session)
}

func electionsProclaim() *cobra.Command {
	f := forLeader{op: "proclaim"}
	c := &cobra.Command{
		Use: "proclaim NAME VALUE|-", Short: "Replace the value that a leader shows; - reads it from standard input",
		Long:    "Proclaim replaces what the leader of NAME shows to observers, at most 64 KiB.\n\n" + actsFor,
		Example: "  conch elections proclaim primary 10.0.0.7:5432\n  conch elections proclaim primary --token 91 - < state.json",
		Args:    nameAnd("VALUE"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if err := f.check(a, args[0]); err != nil {
				return err
			}
			value, err := a.value(args[1], sdk.MaxValue)
			if err != nil {
				return err
			}
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				t, err := f.leader(ctx, c)
				if err != nil {
					return err
				}
				if err := c.ProclaimAs(ctx, f.name, t, value); err != nil {
					return err
				}
				return a.results().Done(fmt.Sprintf("proclaimed for %s, token %d", f.name, t), map[string]any{"name": f.name, "token": t})
			})
		}),
	}
	f.tokenFlag(c)
	return c
}

func electionsResign() *cobra.Command {
	f := forLeader{op: "resign", did: "resigned"}
	c := &cobra.Command{
		Use: "resign NAME", Short: "End a leadership; the next candidate leads",
		Long: `Resign ends the leadership of NAME, and the next candidate leads. The leader is notified; if
it ignores that, the fencing token alone stops it. The history has the leadership as released
when a command under conch elect resigns for its own leader, and as broken otherwise.

` + actsFor,
		Example: `  conch elections resign primary --reason "maintenance of host a"`,
		Args:    nameAnd(),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if err := f.check(a, args[0]); err != nil {
				return err
			}
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				t, err := f.leader(ctx, c)
				if err != nil {
					return err
				}
				if leader := f.own(t); leader != 0 {
					err = c.ResignAs(ctx, f.name, leader, t, f.reason)
				} else {
					err = c.ResignElection(ctx, f.name, t, f.reason)
				}
				if err != nil {
					return err
				}
				return a.results().Done(fmt.Sprintf("ended the leadership of %s, token %d", f.name, t), map[string]any{"name": f.name, "token": t})
			})
		}),
	}
	f.tokenFlag(c)
	f.reasonFlag(c)
	return c
}

func electionsTransfer() *cobra.Command {
	f, to := forLeader{op: "transfer", did: "transferred"}, ""
	c := &cobra.Command{
		Use: "transfer NAME --to CANDIDATE", Short: "Hand a leadership over to a waiting candidate",
		Long: `Transfer hands the leadership of NAME over to CANDIDATE, wherever it stands in the queue,
in one revision: observers see one change. CANDIDATE is the session of a waiting candidate, or
a value that exactly one of them has. Without such a candidate it is refused, and nothing
happens. When the leader has a lock delay, the election has no leader until that is over, and
then CANDIDATE leads, if it still waits.

` + actsFor,
		Example: `  conch elections show primary       # who waits
  conch elections transfer primary --to 23 --reason "host a is drained"
  conch elections transfer primary --to 10.0.0.8:5432`,
		Args: nameAnd(),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if err := f.check(a, args[0]); err != nil {
				return err
			}
			if to == "" {
				return usage("--to is missing: conch elections show %s lists the candidates", f.name)
			}
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				t, err := f.leader(ctx, c)
				if err != nil {
					return err
				}
				session, err := candidate(ctx, c, f.name, to)
				if err != nil {
					return err
				}
				next, err := c.TransferElection(ctx, f.name, t, session, f.reason)
				if err != nil {
					return err
				}
				text := fmt.Sprintf("%s is led by session %d, token %d", f.name, session, next)
				if next == 0 {
					text = fmt.Sprintf("%s is led by session %d after the lock delay of its last leader", f.name, session)
				}
				return a.results().Done(text, map[string]any{"name": f.name, "session": session, "token": next})
			})
		}),
	}
	f.tokenFlag(c)
	f.reasonFlag(c)
	c.Flags().StringVar(&to, "to", "", "`CANDIDATE`: a session that waits, or the value of exactly one")
	return c
}

// candidate is the session that --to means: a number is one, anything else the
// value of exactly one candidate.
func candidate(ctx context.Context, c *sdk.Client, name, to string) (sdk.SessionID, error) {
	if id, err := strconv.ParseUint(to, 10, 64); err == nil {
		return sdk.SessionID(id), nil
	}
	e, err := c.ShowElection(ctx, name)
	if err != nil {
		return 0, err
	}
	var found []sdk.SessionID
	for _, w := range e.Candidates {
		if string(w.Value) == to {
			found = append(found, w.Session)
		}
	}
	if len(found) == 1 {
		return found[0], nil
	}
	return 0, &sdk.Error{Op: "transfer", Name: name, Code: sdk.CodeNotFound, Definite: true,
		Message: fmt.Sprintf("%d candidates wait with the value %s: name one by its session", len(found), quote(to))}
}
