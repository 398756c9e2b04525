package redis

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/redis/resp"
)

// A string is stored as it is, so that conch kv shows it. Other values, and strings that look like them, begin with a mark.
const (
	mark       = "\x00conch "
	markString = mark + "string\n"
	markSet    = mark + "zset\n" // then a line for each member in order: its score, a space, and its name as in a URL
)

const wrongType = resp.Error("WRONGTYPE Operation against a key holding the wrong kind of value")

func (e *entry) isSet() bool { return strings.HasPrefix(e.value, markSet) }

// text is the value of an entry that is no sorted set.
func (e *entry) text() string { return strings.TrimPrefix(e.value, markString) }

// shown is the reply with the string of an entry.
func (e *entry) shown() resp.Reply {
	switch {
	case !e.exists:
		return nil
	case e.isSet():
		return wrongType
	}
	return resp.Bulk(e.text())
}

func (v *view) setText(e *entry, text string) {
	if strings.HasPrefix(text, mark) {
		text = markString + text
	}
	v.set(e, text)
}

// member is one of a sorted set.
type member struct {
	name  string
	score float64
}

// members returns those of a sorted set in order; ok is false if the entry is something else.
func (e *entry) members() (list []member, ok bool) {
	lines, ok := strings.CutPrefix(e.value, markSet)
	if !ok {
		return nil, !e.exists
	}
	for line := range strings.Lines(lines) {
		score, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		var m member
		var err error
		if m.name, err = url.PathUnescape(name); err != nil {
			return nil, false
		}
		if m.score, err = strconv.ParseFloat(score, 64); err != nil {
			return nil, false
		}
		list = append(list, m)
	}
	return list, true
}

// setMembers stores a sorted set. One without members does not exist.
func (v *view) setMembers(e *entry, list []member) {
	if len(list) == 0 {
		e.remove()
		return
	}
	slices.SortFunc(list, func(a, b member) int { return cmp.Or(cmp.Compare(a.score, b.score), strings.Compare(a.name, b.name)) })
	var b strings.Builder
	b.WriteString(markSet)
	for _, m := range list {
		b.WriteString(resp.Double(m.score).String() + " " + url.PathEscape(m.name) + "\n")
	}
	v.set(e, b.String())
}
