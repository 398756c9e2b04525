package znode

import (
	"bytes"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Record is the key of a node as the store has it. The zero Record is an absent key.
type Record struct {
	Value                         []byte
	Create, Mod, Version, Session uint64
}

// Node is a node without its children.
type Node struct {
	Data      []byte // nil: it has none, which is not the same as empty data
	ACL       ACL
	Owner     uint64 // the session of an ephemeral node
	Container bool   // it is deleted once its last child is
	TTL       int64  // milliseconds after its last change at which it is deleted if it has no children; 0: never

	Version, ACLVersion int32
	Created, Changed    int64 // Unix milliseconds
	// The revisions that created it and that set its data last; 0: the one that is about to write it.
	Czxid, Mzxid uint64
}

const mark = "node "

// Value returns the value with which a put over the record makes it this node.
func (n *Node) Value(over Record) []byte {
	b := append(make([]byte, 0, 64+len(n.Data)), mark+"created="...)
	b = strconv.AppendInt(b, n.Created, 10)
	flag := func(name string, set bool) {
		if set {
			b = append(append(b, ' '), name...)
		}
	}
	number := func(name string, v int64) {
		if flag(name, v != 0); v != 0 {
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
	flag("anew", n.Czxid == 0 && over.Create != 0) // deleted and created in one revision, which keeps the key
	flag("null", n.Data == nil)
	return append(append(b, '\n'), n.Data...)
}

// split returns the line that describes a node and its data. A value without such a line is all data.
func split(value []byte) (line, data []byte) {
	if bytes.HasPrefix(value, []byte(mark+"created=")) {
		if line, data, ok := bytes.Cut(value, []byte("\n")); ok && bytes.Contains(line, []byte(";changed=")) {
			return line, data
		}
	}
	return nil, value
}

// Fixed returns the beginning of a value that new data leaves as it is, up to its semicolon; nil: it has none.
func Fixed(value []byte) []byte {
	line, _ := split(value)
	return line[:bytes.IndexByte(line, ';')+1]
}

// Of returns the node of a record that exists. Its data shares memory with the record.
func Of(r Record) *Node {
	line, data := split(r.Value)
	n := &Node{Data: data, Owner: r.Session, Version: int32(r.Version - 1), Czxid: r.Create, Mzxid: r.Mod}
	if data == nil {
		n.Data = []byte{}
	}
	for field := range strings.FieldsFuncSeq(string(line), func(r rune) bool { return r == ' ' || r == ';' }) {
		name, text, _ := strings.Cut(field, "=")
		n.set(name, text, r)
	}
	if n.ACL == nil {
		n.ACL = Open()
	}
	return n
}

// set reads one field of the line. A number that cannot be read is 0, and an unknown field is ignored.
func (n *Node) set(name, text string, r Record) {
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
