package znode

import "strings"

const (
	// Keys is the prefix of all keys that store znodes.
	Keys = "zk/"
	// Root is the path of the root znode.
	Root = "/"
	// MaxPath is the maximum length of a path in bytes. The resulting key, even with a sequence number, fits the store's key
	// limit.
	MaxPath = 4000
)

// System znodes, which exist in every tree. They are not stored as keys, and are read-only.
const (
	System = "/zookeeper"
	Config = "/zookeeper/config"
	Quota  = "/zookeeper/quota"
)

// InSystem reports whether a path is System, or below it.
func InSystem(path string) bool { return path == System || strings.HasPrefix(path, System+"/") }

// Valid reports whether path follows ZooKeeper's rules and is no longer than MaxPath.
func Valid(path string) bool {
	rest, absolute := strings.CutPrefix(path, "/")
	if !absolute || len(path) > MaxPath || strings.ContainsFunc(path, isForbiddenRune) {
		return false
	}
	for name := range strings.SplitSeq(rest, "/") {
		if name == "" || name == "." || name == ".." {
			return path == Root
		}
	}
	return true
}

// isForbiddenRune reports whether a character is not allowed in a path. Invalid UTF-8 is decoded as U+FFFD, which is forbidden.
func isForbiddenRune(r rune) bool {
	return r < 0x20 || (r >= 0x7f && r <= 0x9f) || (r >= 0xd800 && r <= 0xf8ff) || r >= 0xfff0
}

// Split returns the parent path and the last element of a path, which must not be the root.
func Split(path string) (parent, name string) {
	at := strings.LastIndexByte(path, '/')
	return path[:max(at, 1)], path[at+1:]
}

// Join returns the path of a child.
func Join(parent, name string) string { return strings.TrimSuffix(parent, "/") + "/" + name }

// Key returns the key of a node.
func Key(path string) string {
	if path == Root {
		return Keys
	}
	parent, name := Split(path)
	return Children(parent) + name
}

// Below returns the key prefix of all descendants of a znode. For the root, the prefix equals the root's own key.
func Below(path string) string {
	if path == Root {
		return Keys
	}
	return Keys + path[1:] + "/"
}

// Children returns the key prefix of a znode's direct children. The prefix is also the key of the znode's child counter.
func Children(path string) string { return Below(path) + "/" }

// End returns the exclusive range end for a prefix that Below or Children returned.
func End(prefix string) string { return prefix[:len(prefix)-1] + "0" }

// PathOf returns the znode path that a key stores. ok is false for child counters and other keys that are not znodes.
func PathOf(key string) (path string, ok bool) {
	if key == Keys {
		return Root, true
	}
	at := strings.LastIndex(key, "//")
	if !strings.HasPrefix(key, Keys) || at < 0 || strings.Contains(key[at+2:], "/") {
		return "", false
	}
	path = key[len(Keys)-1:at] + key[at+1:]
	return path, path != Root && Valid(path) && !InSystem(path)
}
