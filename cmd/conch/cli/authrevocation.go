package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func revocationCommand() *cobra.Command {
	before := time.Time{}
	add := &cobra.Command{
		Use: "add IDENTITY", Short: "Refuse the tokens that an identity got until now",
		Long: `Add refuses all tokens of IDENTITY that were issued before a moment: access tokens, logins and the tokens of
trusted issuers. Those that are issued later are accepted. With a slash at its end, IDENTITY means all
under that path: k8s/ are all identities of the issuer k8s.

Clients with such a token are cut off at once. Their sessions end when their time to live has passed.
Passwords and certificates stay: set another password, or block the identity.`,
		Example: `  conch auth revocation add k8s/team-a/cron
  conch auth revocation add k8s/ --before "2025-05-01 10:30:00"`,
		Args: exactly("IDENTITY"),
		RunE: edits(func(e *rightsEditor, args []string) error {
			text, fields := "the tokens that "+args[0]+" got until now are revoked", map[string]any{"identity": args[0]}
			if !before.IsZero() {
				text, fields["before"] = "the tokens that "+args[0]+" got before "+e.a.results().Clock(before)+" are revoked", before.UTC()
			}
			if err := e.change(text, fields, sdk.Revoke(args[0], before)); err != nil {
				return err
			}
			e.warnUnknown(args[0])
			return nil
		}),
	}
	add.Flags().Func("before", "the moment, as a `TIME` like \"2025-05-01 10:30:00\" or 2025-05-01T08:30:00Z; without it: now", func(text string) (err error) {
		before, err = moment(text)
		return err
	})
	rm := rmCommand("IDENTITY", "Accept the revoked tokens again that have not expired", "conch auth revocation rm k8s/team-a/cron",
		"the revocation of %s is removed", sdk.LiftRevocation)
	return group("revocation", "Refuse tokens by the time at which they were issued", "  conch auth revocation add k8s/team-a/cron",
		itemsCommand("List whose tokens are refused, and from before when", "conch auth revocation ls", (*sdk.Client).Revocations, (*report.Printer).Revocations), add, rm)
}

// moment reads a date and a time.
func moment(text string) (time.Time, error) {
	at, err := time.ParseInLocation(time.DateTime, text, time.Local)
	if err != nil {
		at, err = time.Parse(time.RFC3339, text)
	}
	if err != nil || at.Unix() <= 0 {
		return at, usage("a date and a time since 1970 are needed, like \"2025-05-01 10:30:00\" or 2025-05-01T08:30:00Z")
	}
	return at, nil
}
