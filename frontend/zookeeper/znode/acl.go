package znode

import (
	"crypto/sha1"
	"encoding/base64"
	"slices"
	"strings"
)

// Perms is the set of permissions that an ACL entry grants.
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
	Auth   = "auth"   // valid only in requests: stands for all digest IDs of the client
)

// Size limits of an ACL.
const (
	MaxEntries = 128
	MaxID      = 512 // bytes
)

// Entry gives permissions to the clients with an ID.
type Entry struct {
	Perms      Perms
	Scheme, ID string
}

// ACL is the access control list of a znode.
type ACL []Entry

// Open returns the ACL that allows everything to every client.
func Open() ACL { return ACL{{All, World, "anyone"}} }

// DigestOf returns the digest ID for the credential NAME:PASSWORD.
func DigestOf(authData string) string {
	name, _, _ := strings.Cut(authData, ":")
	sum := sha1.Sum([]byte(authData))
	return name + ":" + base64.StdEncoding.EncodeToString(sum[:])
}

// Allows reports whether the ACL grants any of the permissions in p to a client with these digest IDs.
func (a ACL) Allows(digests []string, p Perms) bool {
	return slices.ContainsFunc(a, func(e Entry) bool {
		return e.Perms&p != 0 && (e.Scheme == World || (e.Scheme == Digest && slices.Contains(digests, e.ID)))
	})
}

// Resolve returns the ACL to store for a client with these digest IDs: duplicates are removed, and Auth entries are expanded. ok
// is false if the ACL is empty, is too large, or has an entry that no client could match.
func (a ACL) Resolve(digests []string) (resolved ACL, ok bool) {
	if len(a) > MaxEntries {
		return nil, false
	}
	add := func(e Entry) {
		if !slices.Contains(resolved, e) {
			resolved = append(resolved, e)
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
	return resolved, len(resolved) > 0 && len(resolved) <= MaxEntries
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
