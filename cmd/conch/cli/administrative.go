package cli

import (
	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// administrativeCommands says which commands may use the cluster secret as their credential. An entry also covers its subcommands. The
// commands of applications are left out, so that an application that finds the secret in its environment does not run as admin.
var administrativeCommands = map[string]bool{
	"access": true, "audit": true, "auth": true,
	"cells": true, "hash": true, "leader": true, "members": true, "settings": true, "snapshot": true, "status": true, "ui": true,
	"elections": true, "import": true, "jobs": true, "kv": true, "locks": true, "sessions": true,

	"elections proclaim": false, "jobs notify": false, "locks acquire": false, "locks release": false, "locks renew": false,
}

// isAdministrative reports whether a command may use the cluster secret. A command that can run another program never may.
func isAdministrative(cmd *cobra.Command) bool {
	for c := cmd; c.HasParent(); c = c.Parent() {
		if administrative, listed := administrativeCommands[app.CommandPath(c)]; listed {
			return administrative && !app.TakesCommand(cmd)
		}
	}
	return false
}
