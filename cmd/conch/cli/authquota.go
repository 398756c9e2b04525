package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func quotaCommand() *cobra.Command {
	var limits sdk.Amounts
	each := false
	set := &cobra.Command{
		Use: "set IDENTITY [flags]", Short: "Limit what an identity may have",
		Long: `Set gives IDENTITY these limits and no others. With a slash at its end, IDENTITY means all identities
under that path together, and / means all clients. A request needs room in every quota that applies.

With --each, every identity under the path may have as much by itself, unless it has a quota of its own.
What they may have together then stays as it is.

What is there stays, also when it is more than a new limit. Keep-alives, and all that gives something
back, are never refused. Clients without a credential are the identity anonymous, and while rights are
off all clients are.`,
		Example: `  conch auth quota set team-a/ --sessions 100 --locks 1000 --requests 500
  conch auth quota set team-a/ --keys 10000 --key-bytes 64MiB
  conch auth quota set team-a/ --each --locks 100
  conch auth quota set anonymous --sessions 10`,
		Args: exactly("IDENTITY"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if limits == (sdk.Amounts{}) {
				return usage("no limit: name one at least, or remove the quota with conch auth quota rm")
			}
			return a.editRights(ctx, func(e *rightsEditor) error { return e.setQuota(args[0], limits, each) })
		}),
	}
	for _, f := range limitFlags(&limits) {
		set.Flags().Uint64Var(f.to, f.name, 0, f.help)
	}
	set.Flags().BoolVar(&each, "each", false, "limit each identity under the path by itself: --sessions, --locks and --waiting")
	rm := rmCommand("IDENTITY", "Remove a quota", "conch auth quota rm team-a/",
		"the quota of %s is removed", sdk.RemoveQuota)
	return group("quota", "Limit what identities may have", "  conch auth quota ls",
		itemsCommand("List the quotas, and what is in use", "conch auth quota ls", (*sdk.Client).Quotas, (*report.Printer).Quotas), set, rm)
}

// limitFlag is the flag of one limit.
type limitFlag struct {
	name, help string
	to         *uint64
}

func limitFlags(x *sdk.Amounts) []limitFlag {
	return []limitFlag{
		{"sessions", "at most `N` sessions", &x.Sessions},
		{"locks", "at most `N` locks that are held and elections that are led", &x.Locks},
		{"waiting", "at most `N` places in queues of locks and elections", &x.Waiting},
		{"keys", "at most `N` keys under the path, of all clients", &x.Keys},
		{"key-bytes", "at most this `SIZE` of keys and values under the path, like 64MiB", &x.KeyBytes},
		{"requests", "at most `N` requests a second on each node", &x.RequestsPerSecond},
	}
}

// setQuota sets a quota, and says which limits end by it and what is used up already. It says
// neither to users who may not read the quotas.
func (e *rightsEditor) setQuota(identity string, limits sdk.Amounts, each bool) error {
	if each {
		return e.change("the quota of each identity under "+identity+" is set", map[string]any{"identity": identity, "each": limits}, sdk.SetQuotaOfEach(identity, limits))
	}
	quota := func() (q sdk.Quota) {
		list, _ := e.c.Quotas(e.ctx)
		if i := slices.IndexFunc(list, func(q sdk.Quota) bool { return q.Identity == identity }); i >= 0 {
			q = list[i]
		}
		return q
	}
	was := quota().Limits
	if err := e.change("the quota of "+identity+" is set", map[string]any{"identity": identity, "limits": limits}, sdk.SetQuota(identity, limits)); err != nil {
		return err
	}
	ended := ""
	for i, f := range limitFlags(&was) {
		if *f.to > 0 && *limitFlags(&limits)[i].to == 0 {
			ended += fmt.Sprintf(" --%s %d", f.name, *f.to)
		}
	}
	if ended != "" {
		e.a.say("these limits of %s are removed, since they were not named:%s", report.Text(identity), ended)
	}
	if text := report.Scarce(quota()); text != "" {
		e.a.say("%s", text)
	}
	if limits.Sessions+limits.Locks+limits.Waiting+limits.RequestsPerSecond > 0 && identity != "/" { // keys are limited under any path
		e.warnUnknown(identity)
	}
	return nil
}
