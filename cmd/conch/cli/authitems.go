package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/rights/accesstoken"
	"github.com/conch-lock/conch/sdk"
)

// The commands that list and change roles, grants, identities and credentials.

func roleCommand() *cobra.Command {
	set := &cobra.Command{
		Use: "set NAME RULE...", Short: "Create a role, or replace its rules",
		Long: `Set gives the role NAME these rules and no others. Each is one word for the shell:

  VERB[,VERB...] KIND everything | exactly NAME | under PATH

"under team-a" means all names that begin with team-a/, but not team-a itself.

  locks, elections   observe; acquire and break, which include it
  keys               read; write, which does not include it
  sessions           observe; break. Their names are the identities that own them
  identities         observe; admin, which includes it
  cluster            observe; admin, which includes it. Without names
  snapshots          read; admin. Without names`,
		Example: `  conch auth role set deploys "acquire locks under deploy" "read keys exactly version"`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return usage("%s is missing", []string{"NAME", "RULE"}[len(args)])
			}
			return nil
		},
		RunE: edits(func(e *rightsEditor, args []string) error {
			return e.change("role "+args[0]+" is set", map[string]any{"name": args[0], "rules": args[1:]}, sdk.SetRole(args[0], args[1:]...))
		}),
	}
	rm := rmCommand("NAME", "Remove a role that no identity has", "conch auth role rm deploys",
		"role %s is removed", sdk.RemoveRole)
	return group("role", "List and change roles", "  conch auth role ls",
		itemsCommand("List the roles and their rules", "conch auth role ls", (*sdk.Client).Roles, (*report.Printer).Roles), set, rm)
}

func grantCommand() *cobra.Command {
	var give, take sdk.RoleGrant
	var lifetime time.Duration
	add := &cobra.Command{
		Use: "add ROLE IDENTITY", Short: "Give a role to an identity",
		Long: `Add gives a role to an identity. With a slash at its end, IDENTITY means all identities under
that path, those to come, too. --under and --exactly narrow all rules of the role. With --lifetime
the cell takes the role back by itself. What the identity holds then stays held.

The roles reader, client, operator and admin exist in every cell: conch auth role ls.`,
		Example: `  conch auth grant add client team-a/cron --under team-a
  conch auth grant add reader team-a/
  conch auth grant add operator team-a/ann --lifetime 8h`,
		Args: exactly("ROLE", "IDENTITY"),
		RunE: edits(func(e *rightsEditor, args []string) error {
			set, lasts := sdk.Give, ""
			if lifetime != 0 {
				if err := checkLifetime(lifetime); err != nil {
					return err
				}
				lasts = " for " + report.Duration(lifetime)
				set = func(g sdk.RoleGrant) sdk.RightsChange { return sdk.GiveFor(g, lifetime) }
			}
			if err := e.changeGrant(give, args, "has the role", lasts, set); err != nil {
				return err
			}
			e.warnUnknown(args[1])
			return nil
		}),
	}
	rm := &cobra.Command{
		Use: "rm ROLE IDENTITY", Short: "Take a role back",
		Long:    "Rm takes a grant back, which is named as it was given. What the identity holds stays held.",
		Example: "  conch auth grant rm client team-a/cron --under team-a",
		Args:    exactly("ROLE", "IDENTITY"),
		RunE: edits(func(e *rightsEditor, args []string) error {
			if err := e.changeGrant(take, args, "does not have the role", "", sdk.Take); err != nil {
				return err
			}
			e.nameHolders(args[1])
			return nil
		}),
	}
	add.Flags().DurationVar(&lifetime, "lifetime", 0, "`DURATION` after which the cell takes the role back; 0: never")
	namesFlags(add, &give)
	namesFlags(rm, &take)
	return group("grant", "Say who has which role", "  conch auth grant ls",
		itemsCommand("List who has which role", "conch auth grant ls", (*sdk.Client).Grants, (*report.Printer).Grants), add, rm)
}

// namesFlags adds the flags that narrow a grant.
func namesFlags(c *cobra.Command, g *sdk.RoleGrant) {
	narrow := func(word string) func(string) error {
		return func(name string) error {
			if g.Names != "" {
				return usage("--under and --exactly: only one of them is allowed, once")
			}
			g.Names = word + " " + name
			return nil
		}
	}
	c.Flags().Func("under", "only for names under this `PATH`: they begin with it and a slash", narrow("under"))
	c.Flags().Func("exactly", "only for this `NAME`", narrow("exactly"))
}

func (e *rightsEditor) changeGrant(g sdk.RoleGrant, args []string, verb, lasts string, change func(sdk.RoleGrant) sdk.RightsChange) error {
	g.Role, g.Identity = args[0], args[1]
	text := g.Identity + " " + verb + " " + g.Role
	if g.Names != "" {
		text += " " + g.Names
	}
	return e.change(text+lasts, map[string]any{"identity": g.Identity, "role": g.Role, "names": g.Names}, change(g))
}

// nameHolders names the sessions of an identity that hold locks: a role that is taken back ends none.
func (e *rightsEditor) nameHolders(identity string) {
	for page, err := range e.c.SessionPagesOf(e.ctx, identity) {
		if err != nil {
			return
		}
		for _, s := range page {
			if s.LockCount > 0 {
				e.a.say("session %d of %s keeps %s: conch sessions end %d --reason TEXT takes them away",
					s.ID, report.Text(identity), report.Count(s.LockCount, "lock"), s.ID)
			}
		}
	}
}

// warnUnknown says so if there is nothing yet by which a client could be the identity, whose name may be mistyped, or
// lack the slash that makes it a path. Users who may not read the lists get no warning.
func (e *rightsEditor) warnUnknown(identity string) {
	is := func(name string) bool {
		return name == identity || strings.HasSuffix(identity, "/") && strings.HasPrefix(name, identity)
	}
	within := func(name string) bool { return strings.HasPrefix(name, identity+"/") }
	credentials, err := e.c.Credentials(e.ctx)
	passwords, err2 := e.c.Passwords(e.ctx)
	issuers, err3 := e.c.Issuers(e.ctx)
	if errors.Join(err, err2, err3) != nil || identity == rights.Anonymous || strings.HasPrefix(identity, rights.Certified) ||
		slices.ContainsFunc(credentials, func(x sdk.Credential) bool { return is(x.Identity) }) || slices.ContainsFunc(passwords, is) ||
		slices.ContainsFunc(issuers, func(x sdk.Issuer) bool { return strings.HasPrefix(identity, x.Name+"/") }) {
		return
	}
	if slices.ContainsFunc(credentials, func(x sdk.Credential) bool { return within(x.Identity) }) || slices.ContainsFunc(passwords, within) ||
		slices.ContainsFunc(issuers, func(x sdk.Issuer) bool { return x.Name == identity }) {
		e.a.say("%s is one identity, without an access token or a password: %[1]s/, with the slash, means all under that path", report.Text(identity))
		return
	}
	e.a.say("there is no access token, password or issuer for %s yet: is the name right?", report.Text(identity))
}

func identityCommand() *cobra.Command {
	one := func(use, short, done string, change func(name string) sdk.RightsChange) *cobra.Command {
		return &cobra.Command{
			Use: use + " NAME", Short: short, Example: "  conch auth identity " + use + " team-a/cron",
			Args: exactly("NAME"),
			RunE: edits(func(e *rightsEditor, args []string) error {
				if err := e.change(args[0]+" is "+done, map[string]any{"name": args[0], "done": done}, change(args[0])); err != nil {
					return err
				}
				if use != "rm" {
					e.warnUnknown(args[0])
					return nil
				}
				list, err := e.c.Identities(e.ctx)
				if err == nil && slices.ContainsFunc(list, func(x sdk.IdentityRecord) bool { return x.Name == args[0] && x.Blocked }) {
					e.a.say("it stays blocked: conch auth identity unblock %s ends that", report.Text(args[0]))
				}
				return nil
			}),
		}
	}
	blocked := func(b bool) func(string) sdk.RightsChange {
		return func(name string) sdk.RightsChange {
			return sdk.SetIdentity(sdk.IdentityRecord{Name: name, Blocked: b})
		}
	}
	return group("identity", "Block and remove identities", "  conch auth identity block team-a/cron",
		itemsCommand("List the identities with a record of their own", "conch auth identity ls", (*sdk.Client).Identities, (*report.Printer).Identities),
		one("block", "Refuse an identity, whatever it shows", "blocked", blocked(true)),
		one("unblock", "Accept a blocked identity again", "accepted again", blocked(false)),
		one("rm", "Remove an identity with its grants and credentials; a blocked one stays blocked", "removed", sdk.RemoveIdentity))
}

// defaultLifetime is for how long a new access token is valid.
const defaultLifetime = 90 * 24 * time.Hour

func checkLifetime(d time.Duration) error {
	if d < 0 || d%time.Millisecond != 0 {
		return usage("--lifetime %v: whole milliseconds are allowed, and 0 for ever", d)
	}
	return nil
}

func credentialCommand() *cobra.Command {
	token := newToken{}
	create := &cobra.Command{
		Use: "create IDENTITY", Short: "Make an access token for an identity",
		Long: `Create makes an access token and shows it once: the cell keeps only its hash. Use one identity
for each job, so that no job can use the session of another.`,
		Example: `  conch auth credential create team-a/cron --out cron.token
  conch --credential-file cron.token lock backup -- ./backup.sh`,
		Args: exactly("IDENTITY"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if err := checkLifetime(token.lifetime); err != nil {
				return err
			}
			token.identity = args[0]
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				return token.make(a, map[string]any{}, func(_ accesstoken.Token, x sdk.RightsChange) error { return c.ChangeRights(ctx, x) })
			})
		}),
	}
	create.Flags().DurationVar(&token.lifetime, "lifetime", defaultLifetime, "`DURATION` for which it is valid; 0: for ever")
	token.outFlag(create)
	endSessions := false
	revoke := &cobra.Command{
		Use: "revoke ID", Short: "End an access token on all nodes",
		Long: `Revoke ends an access token. Its clients are cut off at once. Their sessions end when their time to
live has passed, so that each holder stops before the next one starts.

With --end-sessions all sessions of the identity end at once. That is for a stolen token: the next
holder may start while the last one is at work, and only resources that check the fencing token are safe.`,
		Example: "  conch auth credential revoke k5vx7qjc3dzzq2pa",
		Args:    exactly("ID"),
		RunE:    edits(func(e *rightsEditor, args []string) error { return e.revoke(args[0], endSessions) }),
	}
	revoke.Flags().BoolVar(&endSessions, "end-sessions", false, "end all sessions of its identity at once, those of other access tokens, too")
	return group("credential", "Make and revoke access tokens", "  conch auth credential create team-a/cron --out cron.token",
		itemsCommand("List the access tokens, without their secrets", "conch auth credential ls", (*sdk.Client).Credentials, (*report.Printer).Credentials), create, revoke)
}

// revoke ends an access token, and the sessions of its identity or says until when they can last.
func (e *rightsEditor) revoke(id string, endSessions bool) error {
	list, err := e.c.Credentials(e.ctx)
	if err != nil && !errors.Is(err, sdk.ErrPermissionDenied) { // every identity may revoke its own
		return err
	}
	if err := e.c.ChangeRights(e.ctx, sdk.RevokeCredential(id)); err != nil {
		return err
	}
	text, fields := "credential "+id+" is revoked", map[string]any{"id": id}
	i := slices.IndexFunc(list, func(x sdk.Credential) bool { return x.ID == id })
	if i < 0 && endSessions {
		return fmt.Errorf("%s, but whose it was may not be seen: no session is ended", text)
	}
	if i < 0 {
		return e.a.results().Done(text, fields)
	}
	last, ended := int64(0), 0
	for page, err := range e.c.SessionPagesOf(e.ctx, list[i].Identity) {
		if err != nil && endSessions {
			return fmt.Errorf("%s, but its sessions are not ended: %w", text, err)
		}
		if err != nil {
			e.a.say("the sessions of %s cannot be listed: %v", report.Text(list[i].Identity), err)
			break
		}
		for _, s := range page {
			if !endSessions {
				last = max(last, s.RemainingMillis)
				continue
			}
			if err := e.c.EndSession(e.ctx, s.ID, "access token "+id+" was revoked"); err != nil && !errors.Is(err, sdk.ErrSessionNotFound) {
				return fmt.Errorf("%s, but session %d is not ended: %w", text, s.ID, err)
			}
			ended++
		}
	}
	if endSessions {
		text += "; " + report.Count(ended, "session") + " ended"
		fields["sessions_ended"] = ended
	}
	if last > 0 {
		until := e.a.Now().Add(time.Duration(last) * time.Millisecond)
		text += "; sessions of " + list[i].Identity + " that no other one keeps alive end by " + e.a.results().Clock(until.Add(time.Second))
		fields["sessions_end_by"] = until.UTC()
	}
	return e.a.results().Done(text, fields)
}

// itemsCommand lists one kind of items.
func itemsCommand[T any](short, example string, ask func(*sdk.Client, context.Context) ([]T, error), print func(*report.Printer, []T) error) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: short, Example: "  " + example,
		Args: exactly(),
		RunE: prints(ask, print),
	}
}

// rmCommand removes what its argument names. what says what kind of name that is, and done has %s
// for it.
func rmCommand(what, short, example, done string, change func(string) sdk.RightsChange) *cobra.Command {
	return &cobra.Command{
		Use: "rm " + what, Short: short, Example: "  " + example, Args: exactly(what),
		RunE: edits(func(e *rightsEditor, args []string) error {
			return e.change(fmt.Sprintf(done, args[0]), map[string]any{strings.ToLower(what): args[0]}, change(args[0]))
		}),
	}
}
