package archtest

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
)

var (
	link      = regexp.MustCompile(`\]\(([^):\s]+)\)`) // without a scheme
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fenced    = regexp.MustCompile("(?s)```.*?```")
	notAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

// TestLinksBetweenDocumentationPagesResolve checks that every link between documentation pages points to an existing file, and to an
// existing heading if it has an anchor.
func TestLinksBetweenDocumentationPagesResolve(t *testing.T) {
	pages, err := docexamples.Pages(root)
	if err != nil {
		t.Fatal(err)
	}
	anchors := map[string]bool{}
	for _, p := range pages {
		for _, h := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(p.Text, ""), -1) {
			anchors[p.Name+"#"+strings.ReplaceAll(notAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")] = true
		}
	}
	for _, p := range pages {
		for _, l := range link.FindAllStringSubmatch(fenced.ReplaceAllString(p.Text, ""), -1) {
			file, anchor, _ := strings.Cut(l[1], "#")
			if file == "" {
				file = path.Base(p.Name)
			}
			file = path.Join(path.Dir(p.Name), file)
			if _, err := os.Stat(path.Join(root, file)); err != nil {
				t.Errorf("%s: the link to %s is broken: %v", p.Name, l[1], err)
			} else if anchor != "" && !anchors[file+"#"+anchor] {
				t.Errorf("%s: the link to %s is broken: %s has no such heading", p.Name, l[1], file)
			}
		}
	}
}
