package secretfile

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/conch-lock/conch/internal/shellcmd"
)

// CheckPrivate returns an error if all users can read or write a file with a secret. A missing file passes.
func CheckPrivate(path string) error {
	info, err := os.Stat(path)
	if err != nil || runtime.GOOS == "windows" || !info.Mode().IsRegular() {
		return nil
	}
	if worldPerm := info.Mode().Perm() & 0o007; worldPerm == 0 || (worldPerm == 0o004 && isMountedSecret(path)) {
		return nil
	}
	return fmt.Errorf("%s is readable or writable by all users: run %s", path, shellcmd.Format("chmod 600 %s", path))
}

// kubernetesVolumePath matches the directories in which Kubernetes stores the files of a volume, such as ..data or
// ..2026_01_31_08_15_00.123. The paths that a pod opens are symbolic links into these directories.
var kubernetesVolumePath = regexp.MustCompile(`/\.\.(data|\d{4}_[^/]*)/`)

// dockerSecretsDir is where Docker, Compose and Podman put a container's secrets by default.
const dockerSecretsDir = "/run/secrets/"

// isMountedSecret reports whether a container runtime has provided the file as a secret. Such a file may be readable by all users in
// the container, and none of them can change its mode. A home directory and /etc never qualify, even if systemd makes them read-only.
func isMountedSecret(path string) bool {
	target, err := filepath.Abs(path)
	if err == nil {
		target, err = filepath.EvalSymlinks(target)
	}
	inSecretsDir := err == nil && (kubernetesVolumePath.MatchString(target) || strings.HasPrefix(target, dockerSecretsDir))
	return inSecretsDir || isReadOnlySecretMount(path)
}
