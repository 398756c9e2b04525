package check

import "testing"

// TestCheckersDetectBadTokensAndOverlappingHoldersOfCachedLock checks that tenures from a client's cache are ordered within their lock, and
// that no other grant has their tokens.
func TestCheckersDetectBadTokensAndOverlappingHoldersOfCachedLock(t *testing.T) {
	op := func(kind Kind, name string, at Time, token, grant uint64) Operation {
		return Operation{
			Kind:    kind,
			Outcome: Done,
			Session: 1,
			Claim:   []Item{{Name: name}},
			Invoke:  at,
			Return:  at + 1,
			Until:   at + 5,
			Token:   token,
			Grant:   grant,
		}
	}
	block, other := op(Acquire, "a", 0, 10, 0), op(Acquire, "b", 10, 300, 0)
	for what, tt := range map[string]struct {
		more  []Operation
		check func(*History, *reporter)
		sound bool
	}{
		"below a grant of another lock": {[]Operation{op(Reuse, "a", 20, 11, 10)}, checkTokens, true},
		"one token twice":               {[]Operation{op(Reuse, "a", 20, 11, 10), op(Reuse, "a", 30, 11, 10)}, checkTokens, false},
		"after the next grant":          {[]Operation{op(Acquire, "a", 20, 301, 0), op(Reuse, "a", 30, 11, 10)}, checkTokens, false},
		"beyond its block":              {[]Operation{op(Reuse, "a", 20, 300, 10)}, checkTokens, false},
		"one after the other":           {[]Operation{op(Reuse, "a", 20, 11, 10)}, checkMutualExclusion, true},
		"beside another tenure":         {[]Operation{op(Reuse, "a", 2, 11, 10)}, checkMutualExclusion, false},
	} {
		found := Checker{check: tt.check}.Check(&History{Operations: append([]Operation{block, other}, tt.more...)})
		if len(found) == 0 != tt.sound {
			t.Errorf("cached lock, case %q: the checker found the violations %v, want %s",
				what, found, map[bool]string{true: "none", false: "at least one"}[tt.sound])
		}
	}
}
