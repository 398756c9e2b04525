package znode

import "strings"

const (
	// Keys begins all keys of nodes.
	Keys = "zk/"
	// Root is the path of the node that all others are below.
	Root = "/"
	// MaxPath is the most bytes of a path. Its keys, also with a number, are within the store's bound.
	MaxPath = 4000
)

// The nodes that every tree has beside the root. No key has them, and they cannot be changed.
const (
	System = "/zookeeper"
	Config = "/zookeeper/config"
	Quota  = "/zookeeper/quota"
)

// InSystem reports whether a path is System, or below it.
func InSystem(path string) bool { return path == System || strings.HasPrefix(path, System+"/") }

// Valid reports whether a text is a path by ZooKeeper's rules, and within MaxPath.
func Valid(path string) bool {
	rest, absolute := strings.CutPrefix(path, "/")
	if !absolute || len(path) > MaxPath || strings.ContainsFunc(path, forbidden) {
		return false
	}
	for name := range strings.SplitSeq(rest, "/") {
		if name == "" || name == "." || name == ".." {
			return path == Root
		}
	}
	return true
}

// forbidden reports whether a character may not be in a path. Bytes that are no UTF-8 come as U+FFFD.
func forbidden(r rune) bool {
	return r < 0x20 || r >= 0x7f && r <= 0x9f || r >= 0xd800 && r <= 0xf8ff || r >= 0xfff0
}

// Split returns the parent of a path other than the root, and the name in it.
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

// Below returns what begins the keys of all nodes below a node. That of the root begins its own key, too.
func Below(path string) string {
	if path == Root {
		return Keys
	}
	return Keys + path[1:] + "/"
}

// Children returns what begins the keys of a node's children. It is also the key of its counter.
func Children(path string) string { return Below(path) + "/" }

// End returns the first key after all that begin with a result of Below or Children.
func End(prefix string) string { return prefix[:len(prefix)-1] + "0" }

// PathOf returns the node of a key; ok is false for counters and for keys that are no node.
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
