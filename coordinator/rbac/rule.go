package rbac

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Rule allows verbs on the resources of one kind whose names are in a range.
type Rule struct {
	Kind  Kind
	Verbs Verbs
	Names Range
}

// MaxName is the maximum length of a name in a rule, in bytes. It equals the maximum key length.
const MaxName = 4096

// ParseRule reads a rule as [Rule.String] writes it:
//
//	VERB[,VERB…] KIND [everything | exactly NAME | under PATH | from "NAME" [to "NAME"]]
//
// A name is the rest of the text, or a string in double quotes with the escapes of Go. Kinds
// without names, cluster and snapshots, stand alone; elsewhere the names are needed, so that
// a forgotten word does not allow everything.
func ParseRule(text string) (Rule, error) {
	verbs, rest := cutVerbs(text)
	kind, names, _ := strings.Cut(strings.TrimSpace(rest), " ")
	r := Rule{}
	k := slices.Index(kindNames[:], kind)
	if k < 0 {
		return r, fmt.Errorf("rule %.100q: unknown resource kind %.50q: it must be one of %s", text, kind, strings.Join(kindNames[:], ", "))
	}
	r.Kind = Kind(k)
	for verb := range strings.SplitSeq(verbs, ",") {
		v := Verbs(0)
		if i := slices.Index(verbNames, verb); i >= 0 {
			v = 1 << i & validVerbs[r.Kind]
		}
		if v == 0 {
			return r, fmt.Errorf("rule %.100q: %.50q is not a verb for %s: valid verbs are %v", text, verb, kind, validVerbs[r.Kind])
		}
		r.Verbs |= v
	}
	var err error
	r.Names, err = ParseNames(names)
	if names == "" && !r.Kind.hasNames() {
		return r, nil
	}
	if err == nil && !r.Kind.hasNames() {
		err = fmt.Errorf("%v does not take names", r.Kind)
	}
	if err != nil {
		return r, fmt.Errorf("rule %.100q: %w", text, err)
	}
	return r, nil
}

// cutVerbs splits a rule after its list of verbs, and removes the spaces around the commas of that list.
func cutVerbs(text string) (verbs, rest string) {
	rest = text
	for verbs == "" || strings.HasSuffix(verbs, ",") || strings.HasPrefix(strings.TrimSpace(rest), ",") {
		word, after, _ := strings.Cut(strings.TrimSpace(rest), " ")
		if word == "" {
			break
		}
		verbs, rest = verbs+word, after
	}
	return verbs, rest
}

// ParseNames parses the name range of a rule, such as "under PATH".
func ParseNames(text string) (Range, error) {
	how, rest, _ := strings.Cut(strings.TrimSpace(text), " ")
	rest = strings.TrimSpace(rest)
	switch how {
	case "everything":
		if rest == "" {
			return Everything, nil
		}
	case "exactly", "under":
		name, err := parseName(rest)
		if err != nil {
			return Range{}, err
		}
		if how == "exactly" {
			return Exactly(name), nil
		}
		if strings.HasSuffix(name, "/") {
			return Range{}, fmt.Errorf("under %q: remove the trailing slash", name)
		}
		return Under(name), nil
	case "from":
		return parseFromTo(rest)
	}
	return Range{}, fmt.Errorf(`invalid names %.50q: expected "everything", "exactly NAME" or "under PATH"`, text)
}

// parseName parses the whole text as one name, which may be double-quoted.
func parseName(text string) (string, error) {
	if strings.HasPrefix(text, `"`) {
		name, err := strconv.Unquote(text)
		if err != nil {
			return "", fmt.Errorf("name %.50s starts with a quote, but is not a valid double-quoted string", text)
		}
		text = name
	}
	if text == "" || len(text) > MaxName {
		return "", fmt.Errorf("a name has %d bytes: it must have 1 to %d", len(text), MaxName)
	}
	return text, nil
}

// parseFromTo parses the rest of a range of the form from "NAME" [to "NAME"].
func parseFromTo(text string) (r Range, err error) {
	first, err := strconv.QuotedPrefix(text)
	if err != nil {
		return r, fmt.Errorf(`from %.50s: expected "NAME" in double quotes`, text)
	}
	r.From, _ = strconv.Unquote(first)
	rest := strings.TrimSpace(text[len(first):])
	if rest == "" {
		return r, r.check()
	}
	last, ok := strings.CutPrefix(rest, "to ")
	r.To, err = strconv.Unquote(strings.TrimSpace(last))
	if !ok || err != nil || r.To == "" {
		return r, fmt.Errorf(`from %.50s: expected nothing more, or to "NAME" in double quotes`, text)
	}
	return r, r.check()
}

func (r Range) check() error {
	if len(r.From) > MaxName+1 || len(r.To) > MaxName+1 {
		return fmt.Errorf("names of %d and %d bytes: at most %d are allowed", len(r.From), len(r.To), MaxName)
	}
	if r.To != "" && r.To <= r.From {
		return fmt.Errorf("from %.50q to %.50q: no name is between them", r.From, r.To)
	}
	return nil
}

// String formats the rule in the syntax of ParseRule.
func (r Rule) String() string {
	if !r.Kind.hasNames() {
		return fmt.Sprintf("%v %v", r.Verbs, r.Kind)
	}
	return fmt.Sprintf("%v %v %v", r.Verbs, r.Kind, r.Names)
}

// String formats the range in the syntax of ParseNames.
func (r Range) String() string {
	if r == Everything {
		return "everything"
	}
	if r.From != "" && r == Exactly(r.From) {
		return "exactly " + quoteIfNeeded(r.From)
	}
	if path, ok := strings.CutSuffix(r.From, "/"); ok && path != "" && !strings.HasSuffix(path, "/") && r == Under(path) {
		return "under " + quoteIfNeeded(path)
	}
	if r.To == "" {
		return "from " + strconv.Quote(r.From)
	}
	return "from " + strconv.Quote(r.From) + " to " + strconv.Quote(r.To)
}

// quoteIfNeeded quotes a name if parseName would not read it back unchanged.
func quoteIfNeeded(name string) string {
	odd := func(c rune) bool { return !unicode.IsPrint(c) || c == utf8.RuneError }
	if strings.HasPrefix(name, `"`) || strings.TrimSpace(name) != name || strings.ContainsFunc(name, odd) {
		return strconv.Quote(name)
	}
	return name
}
