package auth

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
)

// CertsCommand returns the command conch certs.
func CertsCommand() *cobra.Command {
	group := app.CommandGroup("certs", "Print, create and renew TLS certificates",
		"  sudo conch certs ca >ca.pem\n  conch certs create --dir certs --client bob\n  conch certs renew --dir certs",
		certsCACommand(), certsCreateCommand(), certsRenewCommand())
	return app.WithScope(app.ScopeNone, group)
}

func certsCACommand() *cobra.Command {
	return &cobra.Command{
		Use: "ca", Short: "Print the CA certificate of a cluster with a secret",
		Long: `Prints the CA certificate for clients that cannot use CONCH_URL, such as curl, Prometheus and etcdctl.
The certificate is public. It is derived from the secret of the node on this machine, or from CONCH_SECRET.`,
		Example: "  sudo conch certs ca >ca.pem",
		Args:    app.ExactArgs(),
		RunE: app.RunWithApp(func(_ context.Context, a *app.App, _ []string) error {
			secret, err := app.LocalClusterSecret(a)
			switch p := a.StdoutPrinter(); {
			case err != nil:
				return err
			case secret == nil:
				return app.UsageErrorf("this machine has no cluster secret: run the command as root on a node, or set %s", app.SecretVariable)
			case p.JSON:
				return p.WriteJSON(map[string]any{"certificate": string(secret.CA())})
			}
			_, err = a.Out.Write(secret.CA())
			return err
		}),
	}
}

func certsRenewCommand() *cobra.Command {
	dir, lifetime := "", time.Duration(0)
	cmd := &cobra.Command{
		Use: "renew --dir DIR", Short: "Renew the certificates in a directory",
		Long: `Renews the certificates that conch certs create wrote to DIR. Run this command on the machine that has
the CA keys. Never store the CA keys on a node.

The host names and private keys do not change, so copy only the .pem files to the nodes and clients.
Nodes and clients load the new files within seconds, without a restart.`,
		Example: "  conch certs renew --dir certs",
		Args:    app.ExactArgs(),
		RunE: app.RunWithApp(func(_ context.Context, a *app.App, _ []string) error {
			switch {
			case dir == "":
				return app.UsageErrorf("--dir is required: the directory that conch certs create wrote to")
			case lifetime != 0 && lifetime < time.Hour:
				return app.UsageErrorf("--lifetime must be at least 1h, got %v", lifetime)
			}
			list, err := certificates.Renew(dir, lifetime, a.Now())
			if errors.Is(err, certificates.ErrNothingToRenew) {
				return fmt.Errorf("cannot renew --dir %s: %w: run this command where you ran conch certs create, not on a node",
					app.Quote(dir), err)
			}
			if len(list) == 0 {
				return err
			}
			if i := slices.IndexFunc(list, func(c certificates.Renewed) bool { return c.ExpiresWithCA }); i >= 0 {
				a.Notify("%s expires earlier than requested, together with its CA: before then, run conch certs create in a new directory",
					report.Escape(list[i].File))
			}
			return errors.Join(printRenewedCerts(a.StdoutPrinter(), list), err)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", "", "`DIR` that contains the certificates and the CA keys")
	f.DurationVar(&lifetime, "lifetime", 0, "`DURATION` until the certificates expire (default: their previous lifetime)")
	return cmd
}

func printRenewedCerts(p *report.Printer, list []certificates.Renewed) error {
	if p.JSON {
		return p.WriteJSON(map[string]any{"certificates": list})
	}
	var rows [][]string
	for _, c := range list {
		of := "client"
		if c.IsNode {
			of = "node"
		}
		rows = append(rows, []string{report.Escape(c.File), of + " " + report.Escape(c.Name), p.FormatTime(c.Expires)})
	}
	return p.Table("", []string{"COPY THIS", "TO", "VALID UNTIL"}, rows)
}

func certsCreateCommand() *cobra.Command {
	c := certsToCreate{lifetime: 365 * 24 * time.Hour}
	cmd := &cobra.Command{
		Use: "create --dir DIR", Short: "Create CAs and TLS certificates for nodes and clients",
		Long: `Creates one CA for nodes and one for clients in DIR, unless they already exist, and signs the
requested certificates. Keep the CA keys (the files that end in -ca.key) offline: anyone who has them
can impersonate any node or client.

A client that presents the certificate of NAME (mTLS) has the identity cert/NAME.`,
		Example: `  conch certs create --dir certs --node n1=10.0.0.1 --node n2=10.0.0.2 --client ann
  conch serve --data-dir /var/lib/conch --cert certs/n1.pem --key certs/n1.key \
    --cacert certs/nodes-ca.pem --client-cacert certs/clients-ca.pem
  conch --cacert certs/nodes-ca.pem --cert certs/ann.pem --key certs/ann.key auth whoami`,
		Args: app.ExactArgs(),
		RunE: app.RunWithApp(func(_ context.Context, a *app.App, _ []string) error {
			made, err := c.create(a.Now())
			if err != nil {
				return err
			}
			return a.StdoutPrinter().Done("created "+strings.Join(made, ", ")+", each with a matching .key file",
				map[string]any{"certificates": made})
		}),
	}
	f := cmd.Flags()
	f.StringVar(&c.dir, "dir", "", "`DIR` to write the certificates and keys to")
	f.StringVar(&c.cluster, "cluster", "conch", "cluster `NAME`; must match conch serve --cluster")
	app.DeclareVariables(f, "cluster")
	f.StringArrayVar(&c.nodes, "node", nil,
		"create a node certificate for these host names or IP addresses, as `NAME=HOST[,HOST...]` (repeatable)")
	f.StringArrayVar(&c.clients, "client", nil, "create a client certificate for `NAME` (repeatable)")
	f.DurationVar(&c.lifetime, "lifetime", c.lifetime, "`DURATION` until the certificates expire")
	return cmd
}

type certsToCreate struct {
	dir, cluster   string
	nodes, clients []string
	lifetime       time.Duration
}

// create writes the requested certificates, and returns their file names.
func (c certsToCreate) create(now time.Time) (made []string, err error) {
	switch {
	case c.dir == "":
		return nil, app.UsageErrorf("--dir is required: the output directory")
	case len(c.nodes)+len(c.clients) == 0:
		return nil, app.UsageErrorf("at least one --node NAME=HOST or --client NAME is required")
	case c.lifetime < time.Hour:
		return nil, app.UsageErrorf("--lifetime must be at least 1h, got %v", c.lifetime)
	}
	hosts := map[string][]string{}
	for _, n := range c.nodes {
		name, list, ok := strings.Cut(n, "=")
		name = strings.TrimSpace(name)
		names, err := config.SplitWords(list)
		if !ok || err != nil || len(names) == 0 || !isPortableFileName(name) || !areValidHosts(names) {
			return nil, app.UsageErrorf("--node must be NAME=HOST[,HOST...] without ports, got %s", app.Quote(n))
		}
		hosts[name] = append(names, "localhost", "127.0.0.1", "::1")
	}
	for _, name := range c.clients {
		if !isPortableFileName(name) {
			return nil, app.UsageErrorf("--client must contain only letters, digits, '-', '_' and '.', got %s", app.Quote(name))
		}
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	nodes, err := certificates.OpenCA(c.dir, "nodes", now)
	if err != nil {
		return nil, err
	}
	clients, err := certificates.OpenCA(c.dir, "clients", now)
	if err != nil {
		return nil, err
	}
	for _, n := range c.nodes {
		name, _, _ := strings.Cut(n, "=")
		name = strings.TrimSpace(name)
		if err := nodes.IssueNode(c.cluster, name, hosts[name], c.lifetime); err != nil {
			return nil, err
		}
		made = append(made, filepath.Join(c.dir, name+".pem"))
	}
	for _, name := range c.clients {
		if err := clients.IssueClient(name, c.lifetime); err != nil {
			return nil, err
		}
		made = append(made, filepath.Join(c.dir, name+".pem"))
	}
	return made, nil
}

// isPortableFileName reports whether name is a safe certificate file name on every operating system.
func isPortableFileName(name string) bool {
	odd := func(r rune) bool {
		return !((r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9') || strings.ContainsRune("-_.", r))
	}
	return name != "" && len(name) <= 64 && name[0] != '.' && !strings.ContainsFunc(name, odd) && !strings.HasSuffix(name, "-ca")
}

func areValidHosts(hosts []string) bool {
	for _, h := range hosts {
		if _, err := netip.ParseAddr(h); err != nil && (h == "" || strings.ContainsAny(h, ":/ ")) {
			return false
		}
	}
	return true
}
