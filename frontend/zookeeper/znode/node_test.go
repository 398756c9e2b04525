package znode

import (
	"bytes"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/locks"
)

// TestZnodeEncodingRoundTrips checks that a znode decodes as it was encoded, whichever record it overwrites, and that new data leaves
// the fixed part of the value unchanged.
func TestZnodeEncodingRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Make[Node]().Draw(t, "node")
		n.ACL = append(n.ACL, Open()...)
		if rapid.Bool().Draw(t, "without data") {
			n.Data = nil
		}
		over := Record{Version: rapid.Uint64Range(0, 3).Draw(t, "version")}
		r := Record{Create: 90, Mod: 90, Version: over.Version + 1, Session: n.Owner}
		if over.Version > 0 {
			over.Create, r.Create = 7, 7
		}
		r.Value = n.Value(over)
		for _, zxid := range []*uint64{&n.Czxid, &n.Mzxid} {
			if *zxid == 0 {
				*zxid = r.Mod
			}
		}
		if got := Of(r); !reflect.DeepEqual(*got, n) || locks.NodeData(string(r.Value)) != string(n.Data) {
			t.Fatalf("the value %q is decoded as %+v, and locks.NodeData returns %q, want %+v and the data %q",
				r.Value, got, locks.NodeData(string(r.Value)), n, n.Data)
		}
		n.Data, n.Version, n.Changed, n.Mzxid = []byte("new"), n.Version+1, n.Changed+1, 0
		if anew := bytes.Contains(r.Value, []byte(" anew")); !anew && !bytes.Equal(Fixed(n.Value(r)), Fixed(r.Value)) {
			t.Fatalf("setting new data changed the value's fixed part from %q to %q, want it unchanged", Fixed(r.Value), Fixed(n.Value(r)))
		}
	})
}

func FuzzKeysAndValues(f *testing.F) {
	for _, s := range []string{"/", "/a", "/a/b/c", "/a/", "zk//a", "zk/a//", "zk///a", "zk/a//b//c", "node created=1 acl=1:%;changed=\n"} {
		f.Add(s)
	}
	f.Add(Key("/a/b/c"))
	if path, ok := PathOf(Key("/a/b/c")); !ok || !Valid(path) {
		f.Fatalf("PathOf of the valid seed returned %q, ok = %t, want a valid path and true", path, ok)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if path, ok := PathOf(s); ok && Key(path) != s {
			t.Errorf("Key(%q) = %q, want %q, the key that the path came from", path, Key(path), s)
		}
		if Valid(s) && !InSystem(s) {
			if path, _ := PathOf(Key(s)); path != s {
				t.Errorf("PathOf(Key(%q)) = %q, want the same path", s, path)
			}
			if name, _ := locks.ParseZnodeLockKey(Children(s) + "0000000001"); name+"/" != Children(s) {
				t.Errorf("the lock name for the children of %q is %q, want %q without its last slash", s, name, Children(s))
			}
		}
		n := Of(Record{Value: []byte(s), Version: 1})
		if len(n.ACL) == 0 {
			t.Errorf("the value %q is decoded as a znode with an empty ACL, want at least one ACL entry", s)
		}
		if !bytes.HasSuffix([]byte(s), n.Data) {
			t.Errorf("%q is decoded with the data %q, want a suffix of the value", s, n.Data)
		}
		if fixed := Fixed([]byte(s)); !bytes.HasPrefix([]byte(s), fixed) {
			t.Errorf("Fixed(%q) = %q, want a prefix of the value", s, fixed)
		}
	})
}

// TestACLDigestMatchesZooKeeperOutput checks that the digest of super:test equals the output of ZooKeeper's own tool.
func TestACLDigestMatchesZooKeeperOutput(t *testing.T) {
	if got, want := DigestOf("super:test"), "super:D/InIHSb7yEEbrWz8b9l71RjZJU="; got != want {
		t.Errorf("the digest of super:test is %s, want %s", got, want)
	}
}
