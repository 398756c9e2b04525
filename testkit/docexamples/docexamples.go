// Package docexamples extracts the examples from the documentation, so that tests can run them.
//
// An example is a fenced code block whose first line names the language. A reason in parentheses after the language excludes the
// example from the normal run of its page:
//
//	```sh (needs three machines)
//
// A text block that follows an example is the example's expected output.
package docexamples

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Page is a Markdown file of the repository.
type Page struct {
	Name     string // the path in the repository
	Text     string
	Examples []Example
}

// Example is a fenced code block.
type Example struct {
	Line     int // the number of the block's first line, from 1
	Language string
	// Reason says why the example is excluded from the normal run, or is empty.
	Reason string
	Text   string
	// Prints lists lines that the example's output must include. An ellipsis (…) matches any text.
	Prints []string
}

// Pages reads all Markdown files below the root of the repository.
func Pages(root string) (pages []Page, err error) {
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules") {
			return filepath.SkipDir
		}
		if d.IsDir() || filepath.Ext(path) != ".md" {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		pages = append(pages, Page{Name: filepath.ToSlash(name), Text: string(text), Examples: examples(string(text))})
		return err
	})
	return pages, err
}

// fencePattern matches the opening or closing line of a code block.
var fencePattern = regexp.MustCompile("^( *)```([a-z]*)(?: \\((.*)\\))?$")

func examples(text string) (all []Example) {
	var block *Example // the one that is read
	indent := ""
	follows := false // nothing stands between the last block and this line
	for i, line := range strings.Split(text, "\n") {
		m := fencePattern.FindStringSubmatch(line)
		switch {
		case block == nil && m != nil:
			indent, block = m[1], &Example{Line: i + 1, Language: m[2], Reason: m[3]}
		case block == nil:
			follows = follows && line == ""
		case m == nil:
			block.Text += strings.TrimPrefix(line, indent) + "\n"
		case block.Language == "text" && follows:
			all[len(all)-1].Prints = strings.Split(strings.TrimSuffix(block.Text, "\n"), "\n")
			block, follows = nil, false
		default:
			all = append(all, *block)
			block, follows = nil, true
		}
	}
	return all
}

// Missing returns the first line of Prints that does not stand in the output behind those
// before it; empty: all do. Spaces count as one.
func (e Example) Missing(output string) string {
	lines := strings.Split(output, "\n")
	for _, want := range e.Prints {
		parts := strings.Split(strings.Join(strings.Fields(want), " "), "…")
		for i := range parts {
			parts[i] = regexp.QuoteMeta(parts[i])
		}
		form := regexp.MustCompile("^" + strings.Join(parts, ".*") + "$")
		for len(lines) > 0 && !form.MatchString(strings.Join(strings.Fields(lines[0]), " ")) {
			lines = lines[1:]
		}
		if len(lines) == 0 {
			return want
		}
		lines = lines[1:]
	}
	return ""
}
