package secretfile

import "golang.org/x/sys/unix"

// isReadOnlySecretMount reports whether a file is read-only, and is either on a tmpfs or a mount of its own. Compose mounts a single
// file of the host at any target path. Linux reports such a mount since version 5.8.
func isReadOnlySecretMount(path string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil || fs.Flags&unix.ST_RDONLY == 0 {
		return false
	}
	var file unix.Statx_t
	isMount := unix.Statx(unix.AT_FDCWD, path, 0, 0, &file) == nil && file.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
	return isMount || fs.Type == unix.TMPFS_MAGIC
}
