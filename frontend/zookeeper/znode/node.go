package znode

import (
	"bytes"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Record is the stored key-value pair of a znode. The zero Record stands for a missing key.
type Record struct {
	Value                         []byte
	Create, Mod, Version, Session uint64
}

// Node is the data and metadata of a znode, without its children.
type Node struct {
	Data      []byte // nil means null data, which differs from empty data
	ACL       ACL
	Owner     uint64 // the session that owns an ephemeral znode
	Container bool   // the znode is deleted after its last child is deleted
	TTL       int64  // a childless znode is deleted this many milliseconds after its last change; 0 means never

	Version, ACLVersion int32
	Created, Changed    int64 // Unix milliseconds
	// Czxid and Mzxid are the revisions that created the znode and last set its data. 0 stands for the pending transaction.
	Czxid, Mzxid uint64
}

const headerPrefix = "node "

// Value encodes the znode as the value of a put that overwrites the record over.
func (n *Node) Value(over Record) []byte {
	b := append(make([]byte, 0, 64+len(n.Data)), headerPrefix+"created="...)
	b = strconv.AppendInt(b, n.Created, 10)
	flag := func(name string, set bool) {
		if set {
			b = append(append(b, ' '), name...)
		}
	}
	number := func(name string, v int64) {
		flag(name, v != 0)
		if v != 0 {
			b = strconv.AppendInt(append(b, '='), v, 10)
		}
	}
	flag("container", n.Container)
	number("ttl", n.TTL)
	number("base", int64(n.Version-int32(over.Version)))
	number("aversion", int64(n.ACLVersion))
	if n.Czxid != over.Create {
		number("czxid", int64(n.Czxid))
	}
	if !slices.Equal(n.ACL, Open()) {
		for _, e := range n.ACL {
			flag("acl="+strconv.Itoa(int(e.Perms))+":"+url.QueryEscape(e.Scheme)+":"+url.QueryEscape(e.ID), true)
		}
	}
	b = strconv.AppendInt(append(b, ";changed="...), n.Changed, 10)
	number("mzxid", int64(n.Mzxid))
	flag("anew", n.Czxid == 0 && over.Create != 0) // deleted and recreated in one revision, so the key keeps its old create revision
	flag("null", n.Data == nil)
	return append(append(b, '\n'), n.Data...)
}

// splitHeader splits a stored value into the header line and the data. A value without a header is all data.
func splitHeader(value []byte) (line, data []byte) {
	if bytes.HasPrefix(value, []byte(headerPrefix+"created=")) {
		if line, data, ok := bytes.Cut(value, []byte("\n")); ok && bytes.Contains(line, []byte(";changed=")) {
			return line, data
		}
	}
	return nil, value
}

// Fixed returns the prefix of a stored value that setData does not change, including the semicolon. It returns nil if the value
// has no header.
func Fixed(value []byte) []byte {
	line, _ := splitHeader(value)
	return line[:bytes.IndexByte(line, ';')+1]
}

// Of decodes the znode in an existing record. The znode's data shares memory with the record.
func Of(r Record) *Node {
	line, data := splitHeader(r.Value)
	n := &Node{Data: data, Owner: r.Session, Version: int32(r.Version - 1), Czxid: r.Create, Mzxid: r.Mod}
	if data == nil {
		n.Data = []byte{}
	}
	for field := range strings.FieldsFuncSeq(string(line), func(r rune) bool { return r == ' ' || r == ';' }) {
		name, text, _ := strings.Cut(field, "=")
		n.parseHeaderField(name, text, r)
	}
	if n.ACL == nil {
		n.ACL = Open()
	}
	return n
}

// parseHeaderField sets one field from the header line. A malformed number becomes 0, and an unknown field is ignored.
func (n *Node) parseHeaderField(name, text string, r Record) {
	number := func(text string) int64 {
		v, _ := strconv.ParseInt(text, 10, 64)
		return v
	}
	switch name {
	case "created":
		n.Created = number(text)
	case "changed":
		n.Changed = number(text)
	case "container":
		n.Container = true
	case "ttl":
		n.TTL = number(text)
	case "base":
		n.Version += int32(number(text))
	case "aversion":
		n.ACLVersion = int32(number(text))
	case "czxid":
		n.Czxid = uint64(number(text))
	case "mzxid":
		n.Mzxid = uint64(number(text))
	case "anew":
		n.Czxid = r.Mod
	case "null":
		n.Data = nil
	case "acl":
		perms, text, _ := strings.Cut(text, ":")
		scheme, id, _ := strings.Cut(text, ":")
		e := Entry{Perms: Perms(number(perms))}
		e.Scheme, _ = url.QueryUnescape(scheme) // a damaged entry matches no client
		e.ID, _ = url.QueryUnescape(id)
		n.ACL = append(n.ACL, e)
	}
}
