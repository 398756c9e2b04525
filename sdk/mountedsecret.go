package sdk

import (
	"os"
	"path/filepath"
	"regexp"
)

// kubernetesVolumePath matches the directories in which Kubernetes stores the files of a volume, such as ..data or
// ..2026_01_31_08_15_00.123. The paths that a pod opens are symbolic links into these directories.
var kubernetesVolumePath = regexp.MustCompile(`/\.\.(data|\d{4}_[^/]*)/`)

// isMountedSecret reports whether a container runtime, such as Kubernetes or Docker, has mounted the file as a secret. Such a
// file may be readable by all users in the container, and none of them can change its mode. The file must be in a Kubernetes
// volume, or on a read-only tmpfs, as single files of a Secret are. A home directory is neither.
func isMountedSecret(path string, f *os.File) bool {
	path, err := filepath.Abs(path)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	return (err == nil && kubernetesVolumePath.MatchString(path)) || isOnReadOnlyTmpfs(f)
}
