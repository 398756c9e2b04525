package app

import (
	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
)

// SecretVariable holds the cluster secret itself. No flag does, because other users can read a process's arguments.
const SecretVariable = "CONCH_SECRET"

// secretFileVariable names the file with the cluster secret.
const secretFileVariable = "CONCH_SECRET_FILE"

// ReadClusterSecret returns the cluster secret from CONCH_SECRET, or else from file. A --secret-file on the command line overrides the
// variable. It returns nil if there is no secret.
func ReadClusterSecret(a *App, cmd *cobra.Command, file string) (*certificates.Secret, error) {
	source := SecretVariable
	text, _ := a.Getenv(SecretVariable)
	if text == "" || (cmd.Flags().Lookup(config.KeySecretFile) != nil && IsOnCommandLine(cmd, config.KeySecretFile)) {
		if file == "" {
			return nil, nil
		}
		content, err := config.ReadSecretText(file)
		if err != nil {
			return nil, UsageErrorf("%s: %v", config.KeySecretFile, err)
		}
		source, text = file, string(content)
	}
	secret, err := certificates.ParseSecret(text)
	if err != nil {
		return nil, UsageErrorf("%s: %v", source, err)
	}
	return secret, nil
}

// LocalClusterSecret returns the cluster secret of the node on this machine, or nil if that node has none.
func LocalClusterSecret(a *App) (*certificates.Secret, error) {
	if err := checkNamedConfigFile(a, a.Cmd); err != nil {
		return nil, err
	}
	return ReadClusterSecret(a, a.Cmd, NodeSettings(a, a.Cmd)(config.KeySecretFile))
}

// trustLocalSecret makes the command verify the nodes with the key of the local node's secret, if this user may read that secret.
func trustLocalSecret(a *App, cmd *cobra.Command) {
	setting := NodeSettings(a, cmd)
	if setting(config.KeyDataDir) == "" || IsOnCommandLine(cmd, "cacert") {
		return
	}
	if secret, _ := ReadClusterSecret(a, cmd, setting(config.KeySecretFile)); secret != nil { // conch serve reports a bad secret
		a.Global.clusterKey = secret.ClusterKey()
	}
}

// ClusterKey returns the public key with which the command verifies the nodes, or "" if it has none.
func (g *GlobalFlags) ClusterKey() string { return g.clusterKey }
