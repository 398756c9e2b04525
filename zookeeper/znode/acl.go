package znode

import (
	"crypto/sha1"
	"encoding/base64"
	"slices"
	"strings"
)

// Perms are what an entry of an ACL allows.
type Perms int32

// The permissions, with ZooKeeper's numbers.
const (
	Read Perms = 1 << iota
	Write
	Create
	Delete
	Admin
	All = Read | Write | Create | Delete | Admin
)

// Schemes of ACLs.
const (
	World  = "world"  // with the ID anyone
	Digest = "digest" // with an ID from DigestOf
	Auth   = "auth"   // only in requests: all digests that the client has shown
)

// Bounds of an ACL.
const (
	MaxEntries = 128
	MaxID      = 512 // bytes
)

// Entry gives permissions to the clients with an ID.
type Entry struct {
	Perms      Perms
	Scheme, ID string
}

// ACL says what clients may do with a node.
type ACL []Entry

// Open returns the ACL that allows everything to every client.
func Open() ACL { return ACL{{All, World, "anyone"}} }

// DigestOf returns the ID of a client that shows NAME:PASSWORD.
func DigestOf(shown string) string {
	name, _, _ := strings.Cut(shown, ":")
	sum := sha1.Sum([]byte(shown))
	return name + ":" + base64.StdEncoding.EncodeToString(sum[:])
}

// Allows reports whether a client with these digests has one of the permissions.
func (a ACL) Allows(digests []string, p Perms) bool {
	return slices.ContainsFunc(a, func(e Entry) bool {
		return e.Perms&p != 0 && (e.Scheme == World || e.Scheme == Digest && slices.Contains(digests, e.ID))
	})
}

// Resolve returns the ACL as a node keeps it, for a client with these digests: each entry once, and without the
// scheme Auth. ok is false if it is empty, too large, or has an entry that no client can match here.
func (a ACL) Resolve(digests []string) (kept ACL, ok bool) {
	if len(a) > MaxEntries {
		return nil, false
	}
	add := func(e Entry) {
		if !slices.Contains(kept, e) {
			kept = append(kept, e)
		}
	}
	for _, e := range a {
		switch {
		case e.Scheme == World && e.ID == "anyone",
			e.Scheme == Digest && len(e.ID) <= MaxID && strings.Count(strings.TrimRight(e.ID, ":"), ":") == 1:
			add(e)
		case e.Scheme == Auth && len(digests) > 0:
			for _, id := range digests {
				add(Entry{e.Perms, Digest, id})
			}
		default:
			return nil, false
		}
	}
	return kept, len(kept) > 0 && len(kept) <= MaxEntries
}

// Masked returns the ACL without its hashes, for a client that may not change it.
func (a ACL) Masked() ACL {
	masked := slices.Clone(a)
	for i, e := range masked {
		if name, _, _ := strings.Cut(e.ID, ":"); e.Scheme == Digest {
			masked[i].ID = name + ":x"
		}
	}
	return masked
}
