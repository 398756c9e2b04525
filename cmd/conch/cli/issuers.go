package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// warnNamed says so if tokens of an issuer can name an identity that has a credential of another kind. Users who may not
// read the lists get no warning.
func (e *rightsEditor) warnNamed(issuer string) {
	credentials, err := e.c.Credentials(e.ctx)
	names, err2 := e.c.Passwords(e.ctx)
	if errors.Join(err, err2) != nil {
		return
	}
	for _, x := range credentials {
		names = append(names, x.Identity)
	}
	if i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, issuer+"/") }); i >= 0 {
		e.a.say("%s has a credential here, and tokens of this issuer can name it, too: if they should not, remove the issuer and add it under another NAME", report.Text(names[i]))
	}
}

func issuerCommand() *cobra.Command {
	i := sdk.Issuer{}
	keys, cacert, client := "", "", ""
	add := &cobra.Command{
		Use: "add NAME --url URL", Short: "Trust the tokens of an issuer, such as Kubernetes",
		Long: `Add has the cell take signed tokens (JWT) of an issuer for credentials. Without --claim they are
those of Kubernetes for its service accounts: cron in the namespace team-a is the identity
NAME/team-a/cron. Clients name the file with the token as --credential-file. It is read again
before it expires.

Nodes fetch the keys of the issuer from the address that it tells, or from that of --keys. Use a
file if they cannot: kubectl get --raw /openid/v1/jwks > keys.json`,
		Example: `  conch auth issuer add k8s --url https://kubernetes.default.svc.cluster.local --keys keys.json
  conch auth issuer add ci --url https://gitlab.example.com --claim project_path
  conch auth issuer add sso --url https://login.example.com --client-id conch --claim email
  conch auth grant add client k8s/team-a/ --under team-a`,
		Args: exactly("NAME"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if i.Name = args[0]; i.URL == "" {
				return usage("--url is missing: the issuer as its tokens name it")
			}
			if client != "" {
				if i.Claim == "" {
					return usage("--claim is missing: the claim that names people, such as email")
				}
				i.Audience, i.Login = client, true
			}
			if strings.HasPrefix(keys, "https://") {
				i.KeysURL = keys
			} else if err := readInto(&i.Keys, "--keys", keys); err != nil {
				return err
			}
			if err := readInto(&i.Authorities, "--keys-cacert", cacert); err != nil {
				return err
			}
			return a.editRights(ctx, func(e *rightsEditor) error {
				if err := e.change("tokens of "+i.URL+" are accepted for "+i.Name+"/…", map[string]any{"name": i.Name, "url": i.URL}, sdk.SetIssuer(i)); err != nil {
					return err
				}
				e.warnNamed(i.Name)
				return nil
			})
		}),
	}
	f := add.Flags()
	f.StringVar(&i.URL, "url", "", "`URL` of the issuer, as its tokens have it")
	f.StringVar(&i.Audience, "audience", "conch", "`AUDIENCE` that the tokens must be made for")
	f.StringVar(&i.Claim, "claim", "", "`CLAIM` of the tokens that names the identity, such as sub")
	f.StringVar(&client, "client-id", "", "`ID` that the issuer has for conch: people log in with their account there, by conch login --sso and on the page")
	f.StringVar(&keys, "keys", "", "`FILE` with the keys of the issuer, or the https:// address from where nodes fetch them")
	f.StringVar(&cacert, "keys-cacert", "", "`FILE` of the authorities that certify that server")
	rm := rmCommand("NAME", "Refuse the tokens of an issuer", "conch auth issuer rm ci",
		"issuer %s is removed", sdk.RemoveIssuer)
	return group("issuer", "Say whose tokens are accepted", "  conch auth issuer ls",
		itemsCommand("List the issuers whose tokens are accepted", "conch auth issuer ls", (*sdk.Client).Issuers, (*report.Printer).Issuers), add, rm)
}

// readInto reads a file that a flag names, if it does.
func readInto(text *string, flag, path string) error {
	if path == "" {
		return nil
	}
	b, err := config.ReadText(path)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	if *text = string(b); strings.TrimSpace(*text) == "" {
		return fmt.Errorf("%s: %s is empty: was it written?", flag, path)
	}
	return nil
}
