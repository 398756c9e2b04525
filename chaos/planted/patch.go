package planted

import (
	_ "embed" // bugs.diff
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/planted/bug"
)

// bugsDiff inserts all bugs into the source, each guarded by bug.On. A test fails if a hunk no longer applies. In that case, repair
// the hunk, or regenerate the file with git diff -U2 from a tree that has the bugs, without the imports of package bug.
//
//go:embed bugs.diff
var bugsDiff string

// importBug returns the replacement that adds the import of package bug to a file, even if the file has no other imports.
func importBug(file string) overlay.Replacement {
	clause := "package " + path.Base(path.Dir(file)) + "\n"
	return overlay.Replacement{From: clause, To: clause + "\nimport \"github.com/conch-lock/conch/chaos/planted/bug\"\n"}
}

// parseBugsDiff converts bugs.diff to the source changes for one build.
func parseBugsDiff() (overlay.Source, error) {
	s := overlay.Source{Module: map[string]overlay.File{}}
	file, from, to := "", "", ""
	hunk := func() {
		if from != "" || to != "" {
			f := s.Module[file]
			if f.Replacements == nil {
				f.Replacements = []overlay.Replacement{importBug(file)}
			}
			f.Replacements = append(f.Replacements, overlay.Replacement{From: from, To: to})
			s.Module[file] = f
		}
		from, to = "", ""
	}
	for i, line := range strings.Split(strings.TrimSuffix(bugsDiff, "\n"), "\n") {
		kind, rest := " ", ""
		if line != "" {
			kind, rest = line[:1], line[1:]
		}
		switch {
		case strings.HasPrefix(line, "+++ b/"):
			file = strings.TrimPrefix(line, "+++ b/")
		case strings.HasPrefix(line, "diff "), strings.HasPrefix(line, "index "), strings.HasPrefix(line, "--- "):
			hunk()
		case kind == "@":
			hunk()
		case kind == " ":
			from, to = from+rest+"\n", to+rest+"\n"
		case kind == "-":
			from += rest + "\n"
		case kind == "+":
			to += rest + "\n"
		default:
			return s, fmt.Errorf("bugs.diff:%d: %q is not a valid diff line", i+1, line)
		}
	}
	hunk()
	return s, nil
}

var useOfBug = regexp.MustCompile(`bug\.On\(bug\.(\w+)\)`)

// locateBugs returns the package that contains each bug, as a path relative to the module.
func locateBugs(s overlay.Source) (map[bug.Bug]string, error) {
	byName := map[string]bug.Bug{}
	for _, b := range bug.All() {
		byName[strings.ReplaceAll(b.String(), "-", "")] = b
	}
	at := map[bug.Bug]string{}
	for file, f := range s.Module {
		for _, t := range f.Replacements {
			for _, use := range useOfBug.FindAllStringSubmatch(t.To, -1) {
				b, ok := byName[strings.ToLower(use[1])]
				if !ok {
					return nil, fmt.Errorf("bugs.diff: %s: there is no bug %s", file, use[1])
				}
				if at[b] != "" {
					return nil, fmt.Errorf("bugs.diff: %s occurs in %s and in %s, but must occur only once", b, at[b], path.Dir(file))
				}
				at[b] = path.Dir(file)
			}
		}
	}
	for _, b := range bug.All() {
		if at[b] == "" {
			return nil, fmt.Errorf("bugs.diff: %s has no hunk", b)
		}
	}
	return at, nil
}
