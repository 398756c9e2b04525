package redis

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// A string is stored unchanged, so that conch kv can show it. Other types start with a type marker, as do strings that would
// otherwise look like a marked value.
const (
	typeMarker      = "\x00conch "
	stringMarker    = typeMarker + "string\n"
	sortedSetMarker = typeMarker + "zset\n" // followed by one line per member, in order: the score, a space, and the URL-escaped name
)

const errWrongType = resp.Error("WRONGTYPE Operation against a key holding the wrong kind of value")

func (e *keyEntry) isSortedSet() bool { return strings.HasPrefix(e.value, sortedSetMarker) }

// stringValue returns the value of a key that is not a sorted set, without any type marker.
func (e *keyEntry) stringValue() string { return strings.TrimPrefix(e.value, stringMarker) }

// stringReply returns the reply that GET gives for the key.
func (e *keyEntry) stringReply() resp.Reply {
	switch {
	case !e.exists:
		return nil
	case e.isSortedSet():
		return errWrongType
	}
	return resp.Bulk(e.stringValue())
}

func (v *view) setString(e *keyEntry, text string) {
	if strings.HasPrefix(text, typeMarker) {
		text = stringMarker + text
	}
	v.set(e, text)
}

// sortedSetMember is one element of a sorted set.
type sortedSetMember struct {
	name  string
	score float64
}

// members decodes the key's value as a sorted set, in order. ok is false if the key holds another type.
func (e *keyEntry) members() (list []sortedSetMember, ok bool) {
	lines, ok := strings.CutPrefix(e.value, sortedSetMarker)
	if !ok {
		return nil, !e.exists
	}
	for line := range strings.Lines(lines) {
		score, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		var m sortedSetMember
		var err error
		m.name, err = url.PathUnescape(name)
		if err != nil {
			return nil, false
		}
		m.score, err = strconv.ParseFloat(score, 64)
		if err != nil {
			return nil, false
		}
		list = append(list, m)
	}
	return list, true
}

// setMembers stores a sorted set. As in Redis, an empty set deletes the key.
func (v *view) setMembers(e *keyEntry, list []sortedSetMember) {
	if len(list) == 0 {
		e.remove()
		return
	}
	slices.SortFunc(list, func(a, b sortedSetMember) int {
		return cmp.Or(cmp.Compare(a.score, b.score), strings.Compare(a.name, b.name))
	})
	var b strings.Builder
	b.WriteString(sortedSetMarker)
	for _, m := range list {
		b.WriteString(resp.Double(m.score).String() + " " + url.PathEscape(m.name) + "\n")
	}
	v.set(e, b.String())
}
