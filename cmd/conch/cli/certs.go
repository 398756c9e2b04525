package cli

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
	"github.com/conch-lock/conch/cmd/conch/report"
)

func certsCommand() *cobra.Command {
	return group("certs", "Make and renew certificates", "  conch certs create --dir certs --client bob\n  conch certs renew --dir certs", certsCreateCommand(), certsRenewCommand())
}

func certsRenewCommand() *cobra.Command {
	dir, lifetime := "", time.Duration(0)
	cmd := &cobra.Command{
		Use: "renew --dir DIR", Short: "Make the certificates in a folder valid for longer",
		Long: `Renew makes the certificates anew that conch certs create has made in the folder DIR. Run it where the keys of
the authorities are, and never on a node: the keys would have to be there.

Each certificate keeps its names and its key. So copy only the files that end in .pem, over those that the nodes and
clients have. They use them within seconds, without a restart.`,
		Example: "  conch certs renew --dir certs",
		Args:    exactly(),
		RunE: action(func(_ context.Context, a *App, _ []string) error {
			switch {
			case dir == "":
				return usage("--dir is missing: name the folder of conch certs create")
			case lifetime != 0 && lifetime < time.Hour:
				return usage("--lifetime %v: at least 1h is allowed", lifetime)
			}
			list, err := certificates.Renew(dir, lifetime, a.Now())
			if errors.Is(err, certificates.ErrNothing) {
				return fmt.Errorf("--dir %s: %w: run this where conch certs create was run, not on a node", quote(dir), err)
			}
			if len(list) == 0 {
				return err
			}
			if i := slices.IndexFunc(list, func(c certificates.Renewed) bool { return c.Cut }); i >= 0 {
				a.say("%s ends earlier than asked for, with its authority: before then, make new ones with conch certs create in another folder", report.Text(list[i].File))
			}
			return errors.Join(showRenewed(a.results(), list), err)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", "", "folder `DIR` with the certificates and the keys of their authorities")
	f.DurationVar(&lifetime, "lifetime", 0, "`DURATION` for which the certificates are valid (default: as long as before)")
	return cmd
}

func showRenewed(p *report.Printer, list []certificates.Renewed) error {
	if p.JSON {
		return p.Object(map[string]any{"certificates": list})
	}
	var rows [][]string
	for _, c := range list {
		of := "client"
		if c.Node {
			of = "node"
		}
		rows = append(rows, []string{report.Text(c.File), of + " " + report.Text(c.Name), p.Clock(c.Ends)})
	}
	return p.Table("", []string{"COPY THIS", "TO", "VALID UNTIL"}, rows)
}

func certsCreateCommand() *cobra.Command {
	c := certsToCreate{lifetime: 365 * 24 * time.Hour}
	cmd := &cobra.Command{
		Use: "create --dir DIR", Short: "Make certificates for nodes and clients, without an authority of your own",
		Long: `Create makes an authority for nodes and another one for clients in the folder DIR, unless they are
there, and certificates that they sign. Keep the files that end in -ca.key offline: with them,
an attacker can be any node or client.

A client with the certificate of NAME has the identity cert/NAME.`,
		Example: `  conch certs create --dir certs --node n1=10.0.0.1 --node n2=10.0.0.2 --client ann
  conch serve --data-dir /var/lib/conch --cert certs/n1.pem --key certs/n1.key \
    --cacert certs/nodes-ca.pem --client-cacert certs/clients-ca.pem
  conch --cacert certs/nodes-ca.pem --cert certs/ann.pem --key certs/ann.key auth whoami`,
		Args: exactly(),
		RunE: action(func(_ context.Context, a *App, _ []string) error {
			made, err := c.create(a.Now())
			if err != nil {
				return err
			}
			return a.results().Done("made "+strings.Join(made, ", ")+", each with its key beside it", map[string]any{"certificates": made})
		}),
	}
	f := cmd.Flags()
	f.StringVar(&c.dir, "dir", "", "folder `DIR` for the files")
	f.StringVar(&c.cluster, "cluster", "conch", "`NAME` of the cluster, as for conch serve")
	f.StringArrayVar(&c.nodes, "node", nil, "a node and the hosts of its addresses, `NAME=HOST[,HOST...]`; can be repeated")
	f.StringArrayVar(&c.clients, "client", nil, "`NAME` of a client; can be repeated")
	f.DurationVar(&c.lifetime, "lifetime", c.lifetime, "`DURATION` for which the certificates are valid")
	return cmd
}

type certsToCreate struct {
	dir, cluster   string
	nodes, clients []string
	lifetime       time.Duration
}

// create makes what was asked for, and returns the files.
func (c certsToCreate) create(now time.Time) (made []string, err error) {
	switch {
	case c.dir == "":
		return nil, usage("--dir is missing: name a folder for the files")
	case len(c.nodes)+len(c.clients) == 0:
		return nil, usage("--node NAME=HOST or --client NAME is missing")
	case c.lifetime < time.Hour:
		return nil, usage("--lifetime %v: at least 1h is allowed", c.lifetime)
	}
	hosts := map[string][]string{}
	for _, n := range c.nodes {
		name, list, ok := strings.Cut(n, "=")
		if !ok || !fileName(name) || !hostNames(strings.Split(list, ",")) {
			return nil, usage("--node %s: NAME=HOST[,HOST...] is allowed, hosts without a port", quote(n))
		}
		hosts[name] = append(strings.Split(list, ","), "localhost", "127.0.0.1", "::1")
	}
	for _, name := range c.clients {
		if !fileName(name) {
			return nil, usage("--client %s: letters, digits, '-', '_' and '.' are allowed", quote(name))
		}
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	nodes, err := certificates.OpenAuthority(c.dir, "nodes", now)
	if err != nil {
		return nil, err
	}
	clients, err := certificates.OpenAuthority(c.dir, "clients", now)
	if err != nil {
		return nil, err
	}
	for _, n := range c.nodes {
		name, _, _ := strings.Cut(n, "=")
		if err := nodes.Node(c.cluster, name, hosts[name], c.lifetime); err != nil {
			return nil, err
		}
		made = append(made, filepath.Join(c.dir, name+".pem"))
	}
	for _, name := range c.clients {
		if err := clients.Client(name, c.lifetime); err != nil {
			return nil, err
		}
		made = append(made, filepath.Join(c.dir, name+".pem"))
	}
	return made, nil
}

// fileName reports whether a name can be that of a file anywhere.
func fileName(name string) bool {
	odd := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.", r))
	}
	return name != "" && len(name) <= 64 && name[0] != '.' && !strings.ContainsFunc(name, odd) && !strings.HasSuffix(name, "-ca")
}

func hostNames(hosts []string) bool {
	for _, h := range hosts {
		if _, err := netip.ParseAddr(h); err != nil && (h == "" || strings.ContainsAny(h, ":/ ")) {
			return false
		}
	}
	return true
}
