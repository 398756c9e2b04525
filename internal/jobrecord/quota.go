package jobrecord

import "strings"

// QuotaPath returns the path that contains the records of the jobs under a quota's path. It returns false if the quota needs no
// second one: a single identity has no key limits, the root path covers all keys, and a path under KeyPrefix covers records itself.
func QuotaPath(path string) (string, bool) {
	if path == "/" || !strings.HasSuffix(path, "/") || strings.HasPrefix(path, KeyPrefix) {
		return "", false
	}
	return KeyPrefix + path, true
}
