package redis

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// maxSortedSetMembers limits the size of a sorted set. Lock libraries store the holders of semaphores and shared locks in sorted
// sets, with a timestamp as the score.
const maxSortedSetMembers = 1000

// sortedSet is the decoded value that a sorted set command works on.
type sortedSet struct {
	members []sortedSetMember // sorted by score until the command modifies it
	changed bool
}

// sortedSetCommand turns f into a command handler. The handler decodes the sorted set named by the first argument, calls f with
// the other arguments, and stores any change.
func sortedSetCommand(f func(s *sortedSet, args []string) resp.Reply) func(*view, []string) resp.Reply {
	return func(v *view, args []string) resp.Reply {
		e := v.get(args[0])
		list, ok := e.members()
		s := &sortedSet{members: list}
		reply := f(s, args[1:])
		if _, invalid := reply.(resp.Error); !ok && !invalid { // Redis checks the arguments before the type
			return errWrongType
		}
		if len(s.members) > maxSortedSetMembers {
			v.limitErr = fmt.Errorf("sorted set too large: %d members (limit %d): Conch is a lock service, not a cache",
				len(s.members), maxSortedSetMembers)
		} else if s.changed {
			v.setMembers(e, s.members)
		}
		return reply
	}
}

// rank returns the index of a member, or -1 if it is not in the set.
func (s *sortedSet) rank(name string) int {
	return slices.IndexFunc(s.members, func(m sortedSetMember) bool { return m.name == name })
}

func (s *sortedSet) removeMatching(which func(sortedSetMember) bool) resp.Reply {
	before := len(s.members)
	s.members = slices.DeleteFunc(s.members, which)
	s.changed = len(s.members) < before
	return resp.Int(before - len(s.members))
}

func parseScore(text string) (f float64, ok bool) {
	f, err := strconv.ParseFloat(text, 64)
	return f, err == nil && !math.IsNaN(f) && !strings.Contains(text, "_") // Go allows 1_000
}

func cmdZAdd(s *sortedSet, args []string) resp.Reply {
	only := map[string]bool{}
	for len(args) > 0 && slices.Contains([]string{"NX", "XX", "GT", "LT", "CH"}, strings.ToUpper(args[0])) {
		only[strings.ToUpper(args[0])], args = true, args[1:]
	}
	if len(args) == 0 || len(args)%2 != 0 || (only["NX"] && (only["XX"] || only["GT"] || only["LT"])) || (only["GT"] && only["LT"]) {
		return errSyntax
	}
	var given []sortedSetMember
	for pair := range slices.Chunk(args, 2) {
		f, ok := parseScore(pair[0])
		if !ok {
			return resp.Errorf("value is not a valid float")
		}
		given = append(given, sortedSetMember{pair[1], f})
	}
	var added, updated resp.Int
	for _, m := range given {
		switch i := s.rank(m.name); {
		case i < 0 && !only["XX"]:
			s.members = append(s.members, m)
			added++
		case i >= 0 && !only["NX"] && ((m.score > s.members[i].score && !only["LT"]) || (m.score < s.members[i].score && !only["GT"])):
			s.members[i] = m
			updated++
		}
	}
	s.changed = added+updated > 0
	if only["CH"] {
		return added + updated
	}
	return added
}

func cmdZRem(s *sortedSet, names []string) resp.Reply {
	return s.removeMatching(func(m sortedSetMember) bool { return slices.Contains(names, m.name) })
}

const errInvalidScoreRange = resp.Error("ERR min or max is not a float")

// scoreRangeFilter returns a predicate for members whose score is within a range, or nil if a limit is not a number. A limit
// that starts with "(" is exclusive.
func scoreRangeFilter(minText, maxText string) func(sortedSetMember) bool {
	minText, above := strings.CutPrefix(minText, "(")
	maxText, below := strings.CutPrefix(maxText, "(")
	low, ok := parseScore(minText)
	high, ok2 := parseScore(maxText)
	if !ok || !ok2 {
		return nil
	}
	return func(m sortedSetMember) bool {
		return (m.score > low || (m.score == low && !above)) && (m.score < high || (m.score == high && !below))
	}
}

func cmdZRemRangeByScore(s *sortedSet, args []string) resp.Reply {
	in := scoreRangeFilter(args[0], args[1])
	if in == nil {
		return errInvalidScoreRange
	}
	return s.removeMatching(in)
}

func cmdZCount(s *sortedSet, args []string) resp.Reply {
	in := scoreRangeFilter(args[0], args[1])
	if in == nil {
		return errInvalidScoreRange
	}
	var n resp.Int
	for _, m := range s.members {
		n += boolToInt(in(m))
	}
	return n
}

func cmdZCard(s *sortedSet, _ []string) resp.Reply { return resp.Int(len(s.members)) }

func cmdZScore(s *sortedSet, args []string) resp.Reply {
	if i := s.rank(args[0]); i >= 0 {
		return resp.Double(s.members[i].score)
	}
	return nil
}

func cmdZRank(s *sortedSet, args []string) resp.Reply {
	if i := s.rank(args[0]); i >= 0 {
		return resp.Int(i)
	}
	return nil
}

// cmdZRange returns the handler for ZRANGE by rank, or for ZREVRANGE if reverse is set.
func cmdZRange(reverse bool) func(*sortedSet, []string) resp.Reply {
	return func(s *sortedSet, args []string) resp.Reply {
		for _, option := range args[2:] {
			if !strings.EqualFold(option, "WITHSCORES") {
				return resp.Errorf("syntax error: unknown option '%.64s': Conch supports only ranges by rank, optionally WITHSCORES",
					option)
			}
		}
		first, ok := parseInteger(args[0])
		last, ok2 := parseInteger(args[1])
		if !ok || !ok2 {
			return errNotInteger
		}
		if reverse {
			slices.Reverse(s.members)
		}
		begin, end := sliceBounds(first, last, len(s.members))
		list, scores := resp.Array{}, len(args) > 2
		for _, m := range s.members[begin:end] {
			list = append(list, resp.Bulk(m.name))
			if scores {
				list = append(list, resp.Double(m.score))
			}
		}
		if scores {
			return resp.Pairs(list)
		}
		return list
	}
}
