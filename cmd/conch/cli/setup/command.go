package setup

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
)

const commonHelp = `

List all hosts of the cluster, in the same order on every machine. The nodes are named n1, n2 and so
on, unless you write NAME=HOST. The command refuses to take the name of a running member, or to start a
second cluster beside one that it can reach. Repeating it is safe, and keeps your changes to the settings.

The command writes /etc/conch/secret and /etc/conch.toml, and starts the systemd service of the package,
so it needs root. With --dir, it needs neither: it keeps all files in DIR, and runs the node in the
foreground. Administer that node with CONCH_CONFIG=DIR/conch.toml.`

// InitCommand returns the command conch init.
func InitCommand() *cobra.Command {
	return newCommand(options{mayCreateSecret: true}, &cobra.Command{
		Use: "init [NAME=]HOST...", Short: "Create a cluster with TLS and authentication",
		Long: `Starts the first node of a new cluster, and creates the cluster secret, unless this machine or
CONCH_SECRET already has one. Run conch join on the other hosts. Anyone who has the secret controls the
cluster, and a restore needs it, so save it in a password manager.` + commonHelp,
		Example: "  sudo conch init 10.0.0.1 10.0.0.2 10.0.0.3\n  conch init --dir ./node 127.0.0.1",
	})
}

// JoinCommand returns the command conch join.
func JoinCommand() *cobra.Command {
	return newCommand(options{}, &cobra.Command{
		Use: "join [NAME=]HOST...", Short: "Make this machine a node of a cluster",
		Long: `Starts a node with the secret that conch init created. The secret comes from the prompt, standard
input or CONCH_SECRET. The same command completes a new cluster, adds a node, replaces a dead node of
the same name, and follows a restore.` + commonHelp,
		Example: "  sudo conch join 10.0.0.1 10.0.0.2 10.0.0.3\n  sudo conch join a=db1.example b=db2.example c=db3.example <secret.txt",
	})
}

// options holds the flags of conch init and conch join.
type options struct {
	mayCreateSecret bool // true for conch init
	dir, name       string
	ports           []int
}

func newCommand(o options, c *cobra.Command) *cobra.Command {
	c.Annotations = app.Traits{Scope: app.ScopeServer}.Annotations()
	f := c.Flags()
	f.StringVar(&o.dir, "dir", "", "keep the secret, settings and data in `DIR`, and run the node in the foreground")
	app.SetEnvVarName(f, "dir", "CONCH_NODE_DIR")
	f.StringVar(&o.name, config.KeyName, "", "`NAME` of this node (default: the host that has an address of this machine)")
	f.IntSliceVar(&o.ports, "ports", []int{defaultClientPort, defaultPeerPort}, "the `CLIENT,PEER` ports of all nodes")
	c.RunE = app.RunWithApp(o.run)
	app.DeclareAllVariables(f)
	return c
}

// run takes the steps in the package comment.
func (o *options) run(ctx context.Context, a *app.App, args []string) error {
	m, err := openMachine(a, o.dir)
	if err != nil {
		return err
	}
	if !app.IsFlagSet(a.Cmd, "ports") {
		o.ports = m.earlierPorts()
	}
	list, err := parseHosts(args, o.ports)
	if err != nil {
		return err
	}
	if err := list.findSelf(ctx, o.name); err != nil {
		return err
	}
	if err := m.checkOwner(list.self.name); err != nil {
		return err
	}
	if err := m.checkSecure(ctx, a); err != nil {
		return err
	}
	secret, err := m.chooseSecret(ctx, a, o.mayCreateSecret)
	if err != nil {
		return err
	}
	others, err := probeHosts(ctx, list, m, secret)
	if err != nil {
		return err
	}
	if secret.replacesSaved {
		kept, err := m.keepReplacedSecret()
		if err != nil {
			return fmt.Errorf("cannot keep the earlier cluster secret: %w", err)
		}
		a.NotifyAlways("replacing the cluster secret, so URLs of the earlier secret stop working; that secret is in %s", kept)
	}
	settings := m.chooseSettings(list, others)
	changed, err := m.write(settings, secret)
	if err != nil {
		return err
	}
	if secret.isNew {
		announceSecret(a, secret, m.secretFile)
	}
	if o.dir == "" {
		return (&service{a: a, machine: m, hosts: list, others: others, settings: settings}).start(ctx, changed, secret.replacesSaved)
	}
	return serveInForeground(ctx, a, m)
}

// serveInForeground runs conch serve in this process, with the files that the command has written.
func serveInForeground(ctx context.Context, a *app.App, m *machine) error {
	m.serve.SetContext(ctx)
	if err := m.serve.ParseFlags([]string{"--config", m.configFile, "--" + config.KeySecretFile, m.secretFile}); err != nil {
		return err
	}
	if err := a.ApplyEnvironment(m.serve); err != nil {
		return err
	}
	return m.serve.RunE(m.serve, nil)
}
