package app

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/internal/secretfile"
)

// secretFileFlag matches the names of the flags for a file with a credential, a key or a certificate.
var secretFileFlag = regexp.MustCompile(`^[a-z-]*(key|keys|cert|(credential|password|secret)-file)$`)

// CheckSecretFileArgs rejects a command line that has a secret in place of the name of its file, or a URL in place of endpoints. It must
// run before the command line is parsed, because the errors of parsing repeat the arguments.
func CheckSecretFileArgs(args []string) error {
	for i, arg := range args {
		if arg == "--" {
			break
		}
		flag, value, hasValue := strings.Cut(arg, "=")
		if !hasValue && i+1 < len(args) {
			value = args[i+1]
		}
		if flag == "--endpoints" && clusterurl.Is(value) {
			return UsageErrorf("--endpoints takes no cluster URL, because all users can see a command line: set CONCH_URL instead")
		}
		if strings.HasPrefix(flag, "--") && isSecretInPlaceOfFile(flag[2:], value) {
			return UsageErrorf("%s: %v", flag, secretfile.ErrNotAFileName)
		}
	}
	return nil
}

// CheckClusterSecretArgs rejects a cluster secret among the arguments of a command that sets up a node. Like [CheckSecretFileArgs], it
// must run before the command line is parsed. Other commands accept such a text, because a SHA-256 hash is a usual name for a lock.
func CheckClusterSecretArgs(cmd *cobra.Command, args []string) error {
	if !setsUpNode(cmd) {
		return nil
	}
	if i := slices.IndexFunc(args, hasClusterSecret); i >= 0 {
		return UsageErrorf("argument %d is a cluster secret, which others can read in the process list and in sudo's log: "+
			"pass the secret on standard input to conch join, or in %s", i+1, SecretVariable)
	}
	return nil
}

// setsUpNode reports whether a command starts a node, or writes a node's data.
func setsUpNode(cmd *cobra.Command) bool {
	return ScopeOf(cmd) == ScopeServer || cmd.Flags().Lookup("peer") != nil
}

// clusterSecretWord matches a cluster secret as a value or an item of a list, but not as a part of a path.
var clusterSecretWord = regexp.MustCompile(`(^|[\s=,"'\[])[[:xdigit:]]{64}($|[\s=,:"'\]])`)

func hasClusterSecret(text string) bool { return clusterSecretWord.MatchString(text) }

// CheckSecretFileFlags makes both checks above for the flags that the environment or the configuration file has set. It must run before
// any check that quotes flags.
func CheckSecretFileFlags(cmd *cobra.Command) error {
	var wrong error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if isSecretInPlaceOfFile(f.Name, f.Value.String()) {
			wrong = UsageErrorf("%s: %v", flagSource(f), secretfile.ErrNotAFileName)
		}
		if setsUpNode(cmd) && hasClusterSecret(f.Value.String()) {
			wrong = UsageErrorf("%s has a cluster secret, which belongs in the file of --secret-file, or in %s",
				flagSource(f), SecretVariable)
		}
	})
	return wrong
}

func isSecretInPlaceOfFile(flag, value string) bool {
	if !secretFileFlag.MatchString(flag) || !secretfile.LooksLikeSecret(value) {
		return false
	}
	_, err := os.Stat(value)
	return err != nil
}
