package released

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
)

// movedNamesHeading begins the section of the changelog's newest version whose table has the changed names in its first column.
const movedNamesHeading = "#### Moved Go names"

// apiPromise decides which incompatible changes of the Go API are allowed.
type apiPromise struct {
	shown  string   // the Go code in the guides of the release
	listed []string // the names in the changelog; "Code…" stands for all names that begin with Code
}

// apiChange is the subject of a line from apicompare. member is the name of a field or method, and is empty for any other name.
type apiChange struct{ pkg, name, member string }

var changePattern = regexp.MustCompile(`^(\S+): (?:\(\*)?(\w+)\)?(?:\.(\w+))?: `)

// parseChange returns the zero value for a line that is not about one name, such as the removal of a package.
func parseChange(line string) apiChange {
	m := changePattern.FindStringSubmatch(line)
	if m == nil {
		return apiChange{}
	}
	return apiChange{pkg: path.Base(m[1]), name: m[2], member: m[3]}
}

// violation returns why a change is not allowed, or "".
func (p apiPromise) violation(line string) string {
	switch c := parseChange(line); {
	case c == apiChange{}:
		return "only single names may change"
	case p.isShown(c):
		return "a guide of the release shows the name"
	case !p.isListed(c):
		return "CHANGELOG.md does not list the name for the newest version under " + movedNamesHeading
	}
	return ""
}

// isShown errs on the safe side: it ignores the type of a member, and also accepts a name without its package.
func (p apiPromise) isShown(c apiChange) bool {
	pattern := `(?m)(^|\b` + c.pkg + `\.)` + c.name + `\b`
	if c.member != "" {
		pattern = `(?m)(^|\.)` + c.member + `\b|[\s{]` + c.member + `:`
	}
	return regexp.MustCompile(pattern).MatchString(p.shown)
}

func (p apiPromise) isListed(c apiChange) bool {
	name := c.name
	if c.member != "" {
		name += "." + c.member
	}
	return slices.ContainsFunc(p.listed, func(listed string) bool {
		prefix, isGroup := strings.CutSuffix(listed, "…")
		return listed == name || (isGroup && strings.HasPrefix(name, prefix))
	})
}

var codeSpanPattern = regexp.MustCompile("`([^`\n]+)`")

func codeSpans(text string) (spans []string) {
	for _, m := range codeSpanPattern.FindAllStringSubmatch(text, -1) {
		spans = append(spans, m[1])
	}
	return spans
}

// codeInGuides returns the Go examples and the inline code of the pages for users, each on lines of its own.
func codeInGuides(t *testing.T, root string) string {
	t.Helper()
	pages, err := docexamples.Pages(root)
	if err != nil {
		t.Fatal(err)
	}
	var code []string
	for _, page := range pages {
		if !guidePattern.MatchString(page.Name) || page.Name == "docs/wire-protocol.md" { // Its requests have the names of Go methods.
			continue
		}
		code = append(code, codeSpans(page.Text)...)
		for _, e := range page.Examples {
			if e.Language == "go" {
				code = append(code, e.Text)
			}
		}
	}
	return strings.Join(code, "\n")
}

// guidePattern matches the pages that may teach the Go API. It leaves out the changelog and the pages for contributors.
var guidePattern = regexp.MustCompile(`^(README\.md|docs/[^/]+|(sdk|conchtest|examples)/.*)$`)

// movedNames returns the names in the first column of the newest version's table. In a cell that begins with "Methods of", the first
// name is the type of the others.
func movedNames(t *testing.T, root string) (names []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, newest, _ := strings.Cut(string(text), "\n## ")
	newest, _, _ = strings.Cut(newest, "\n## ") // The table of an earlier version allows no further change.
	_, section, _ := strings.Cut(newest, "\n"+movedNamesHeading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for line := range strings.Lines(section) {
		row, isRow := strings.CutPrefix(line, "| ")
		cell, _, _ := strings.Cut(row, " | ")
		spans := codeSpans(cell)
		switch {
		case !isRow:
		case strings.HasPrefix(cell, "Methods of "):
			for _, method := range spans[1:] {
				names = append(names, spans[0]+"."+method)
			}
		default:
			names = append(names, spans...)
		}
	}
	return names
}

func TestAPIChangeIsAllowedOnlyIfListedAndNotShown(t *testing.T) {
	p := apiPromise{
		shown:  "client, err := sdk.Dial(ctx, sdk.Config{Endpoints: all})\nerr = client.Do(ctx)\nWithTTL",
		listed: []string{"Dial", "WithTTL", "Client.Do", "Config.Endpoints", "Client.Hash", "Status", "Code…"},
	}
	for change, want := range map[string]string{
		"m/sdk: (*Client).Hash: removed":              "",
		"m/sdk: Status: removed":                      "",
		"m/sdk: CodeHeld: removed":                    "",
		"m/sdk: Dial: changed from func() to func(T)": "a guide",
		"m/sdk: WithTTL: removed":                     "a guide",
		"m/sdk: (*Client).Do: removed":                "a guide",
		"m/sdk: Config.Endpoints: removed":            "a guide",
		"m/sdk: (*Client).Status: removed":            "CHANGELOG.md",
		"m/sdk: (*Session).Hash: removed":             "CHANGELOG.md",
		"m/sdk: Hash: removed":                        "CHANGELOG.md",
		"sdk/once: package removed":                   "only single names",
	} {
		if got := p.violation(change); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("the verdict on %q is %q, want %q", change, got, want)
		}
	}
}
