package app

import (
	"os"
	"strings"
	"sync"

	"github.com/conch-lock/conch/sdk"
)

// pipedCredentialSource returns a function that supplies the credential from an inherited pipe, such as /dev/stdin. Every connection
// needs the credential, but the pipe can be read only once. For any other file, pipedCredentialSource returns nil.
func pipedCredentialSource(path string) func() (string, error) {
	if path != "/dev/stdin" && !strings.HasPrefix(path, "/dev/fd/") && !strings.HasPrefix(path, "/proc/self/fd/") {
		return nil
	}
	if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
		return nil
	}
	cfg := sdk.Config{CredentialFile: path}
	return sync.OnceValues(func() (string, error) { return cfg.Credential(nil) })
}
