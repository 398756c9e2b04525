package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/atomicfile"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/textfile"
)

const (
	packagedSecretFile = "/etc/conch/secret"
	packagedDataDir    = "/var/lib/conch"
	// packagedUser runs the packaged service.
	packagedUser = "conch"
	// systemdMarker exists if systemd manages this machine.
	systemdMarker = "/run/systemd/system"

	withoutPackage = "; without the package, systemd or root, add --dir DIR to run the node in the foreground"
)

// machine is what this machine has of a node before the command changes anything.
type machine struct {
	configFile, secretFile, dataDir string
	ownDir                          string // the value of --dir
	clusterName                     string // from the variable, the settings or a restore; empty if none of them names the cluster

	settings map[string]string // the contents of configFile; empty if the file is missing
	data     coordinator.DataDirInfo
	serve    *cobra.Command // conch serve, whose flags are the keys of configFile
	owner    *user.User     // the user of the packaged service; nil with --dir
}

// openMachine reads the files in dir, or those of the package if dir is empty.
func openMachine(a *app.App, dir string) (m *machine, err error) {
	m = &machine{configFile: a.DefaultConfigFile, secretFile: packagedSecretFile, dataDir: packagedDataDir, ownDir: dir}
	if dir == "" {
		m.owner, err = findPackagedUser(m.configFile)
	} else {
		dir, err = filepath.Abs(dir)
		m.configFile, m.secretFile, m.dataDir = filepath.Join(dir, "conch.toml"), filepath.Join(dir, "secret"), filepath.Join(dir, "data")
	}
	if err != nil {
		return nil, err
	}
	m.serve, _, err = a.Cmd.Root().Find([]string{"serve"})
	if err != nil {
		return nil, err
	}
	m.settings, err = config.ReadFile(m.configFile, app.ConfigFileSchema(m.serve))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, app.UsageErrorf("%v", err)
	}
	m.secretFile = cmp.Or(m.settings[config.KeySecretFile], m.secretFile)
	m.dataDir = cmp.Or(m.settings[config.KeyDataDir], m.dataDir)
	m.clusterName = m.settings[config.KeyCluster]
	if named, _ := a.Getenv("CONCH_CLUSTER"); dir != "" { // The packaged service does not see this command's variables.
		m.clusterName = cmp.Or(named, m.clusterName)
	}
	m.data, err = coordinator.DescribeDataDir(m.dataDir)
	m.clusterName = cmp.Or(m.clusterName, m.data.RestoredCluster)
	if m.data.WasMember {
		m.clusterName = cmp.Or(m.clusterName, config.DefaultClusterName)
	}
	return m, err
}

// findPackagedUser checks that the command can manage the packaged service, and returns the service's user.
func findPackagedUser(configFile string) (*user.User, error) {
	owner, noUser := user.Lookup(packagedUser)
	_, noConfig := os.Stat(configFile)
	_, noSystemd := os.Stat(systemdMarker)
	switch {
	case noUser != nil || noConfig != nil:
		return nil, app.UsageErrorf("the Conch package is not installed%s", withoutPackage)
	case noSystemd != nil:
		return nil, app.UsageErrorf("systemd is not running%s", withoutPackage)
	case os.Geteuid() != 0:
		return nil, app.UsageErrorf("only root can set up the service: use sudo%s", withoutPackage)
	}
	return owner, nil
}

// checkOwner refuses a data directory of another node, or of a cluster without a secret.
func (m *machine) checkOwner(name string) error {
	startAnew := fmt.Sprintf("if you do not need its data, stop the node, empty %s, and repeat the command", m.dataDir)
	switch {
	case m.data.WasMember && m.settings[config.KeySecretFile] == "":
		return app.UsageErrorf("this machine has node %s of a cluster without a secret, and nothing was changed. "+
			"To keep that cluster, see \"Secure an open cluster\" in the manual; %s", m.data.Node, startAnew)
	case m.data.Node != "" && m.data.Node != name:
		return app.UsageErrorf("this machine has node %s, but the list of hosts makes it %s, and nothing was changed. "+
			"Correct the order of the hosts, or write %[1]s=HOST; %[3]s", m.data.Node, name, startAnew)
	}
	return nil
}

// checkSecure refuses to set up a node that would run with --insecure, because such a node does not enable authentication. The setting
// can remain from an earlier, open cluster.
func (m *machine) checkSecure(ctx context.Context, a *app.App) error {
	var remedy string
	switch inFile, _ := strconv.ParseBool(m.settings["insecure"]); {
	case m.data.WasMember:
		return nil
	case a.Global.Insecure:
		remedy = "omit --insecure, and unset " + insecureVariable
	case inFile:
		remedy = "remove insecure from " + m.configFile
	case m.owner != nil && isServiceInsecure(ctx):
		remedy = "remove " + insecureVariable + " with systemctl edit conch"
	default:
		return nil
	}
	return app.UsageErrorf("the node would be open to the network without authentication, and nothing was changed: %s", remedy)
}

// write saves the secret and the node's settings, and reports whether a file has changed.
func (m *machine) write(settings []config.Setting, secret clusterSecret) (changed bool, err error) {
	old, err := textfile.Read(m.configFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	text, err := config.Edit(m.configFile, string(old), app.ConfigFileSchema(m.serve), settings)
	if err != nil {
		return false, app.UsageErrorf("%v", err)
	}
	if !secret.isSaved {
		if err := m.saveSecret(secret.text); err != nil {
			return false, fmt.Errorf("cannot save the cluster secret: %w", err)
		}
	}
	switch {
	case text == string(old):
		return !secret.isSaved, nil
	case m.settings == nil:
		return true, atomicfile.Write(m.configFile, []byte(text), func(f *os.File) error { return f.Chmod(0o644) })
	}
	target, err := filepath.EvalSymlinks(m.configFile)
	if err != nil {
		return false, err
	}
	return true, atomicfile.Replace(target, []byte(text))
}

// keepReplacedSecret links the secret's file under a new name, which it returns.
func (m *machine) keepReplacedSecret() (string, error) {
	for n := 1; ; n++ {
		name := fmt.Sprint(m.secretFile, ".replaced-", n)
		if err := os.Link(m.secretFile, name); !errors.Is(err, fs.ErrExist) {
			return name, err
		}
	}
}

// saveSecret writes the secret's file, which only the node's user and root can read.
func (m *machine) saveSecret(text string) error {
	dir := filepath.Dir(m.secretFile)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		// The service's user must be able to enter the directory, whatever root's umask is.
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil {
			return err
		}
	}
	return atomicfile.Write(m.secretFile, []byte(text+"\n"), func(f *os.File) error {
		if m.owner == nil {
			return nil
		}
		uid, err := strconv.Atoi(m.owner.Uid)
		if err != nil {
			return err
		}
		return f.Chown(uid, -1)
	})
}
