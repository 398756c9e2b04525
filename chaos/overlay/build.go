package overlay

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/testing/testcache"
)

// Source is what differs in one build. Paths are below the root of the module.
type Source struct {
	Module map[string]File   // files that change
	Added  map[string]string // files that are added
	Flags  []string          // further arguments of go build
}

// File is how a file changes.
type File struct {
	Texts []Text
	Add   string // at its end
}

// Text is a text that must be in a file, and what takes its place.
type Text struct{ From, To string }

// apply gives the changed text of a file.
func (f File) apply(original string) (string, error) {
	b, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	text := string(b)
	for _, t := range f.Texts {
		if !strings.Contains(text, t.From) {
			return "", fmt.Errorf("%s has changed: %q is not in it", original, t.From)
		}
		text = strings.ReplaceAll(text, t.From, t.To)
	}
	return text + f.Add, nil
}

// Build builds the main package in a folder, such as "./cmd/conch" below the
// root of its module, with what the source changes.
func Build(ctx context.Context, root, main, program string, source Source) error {
	work, err := os.MkdirTemp("", "conch-overlay-") // not where packages are looked for
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	flags, err := Flags(root, work, source)
	if err != nil {
		return err
	}
	if program, err = filepath.Abs(program); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"build", "-o", program}, flags, []string{main})...)
	cmd.Dir = root
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("overlay: build %s: %w\n%s", main, err, said)
	}
	return nil
}

// Flags are what go build, test, vet and the like need to see a module, by its root,
// with what the source changes. The changed files are in the folder work, which stays
// until the command has ended.
func Flags(root, work string, s Source) ([]string, error) {
	testcache.Disable()
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	texts, replace := maps.Clone(s.Added), map[string]string{}
	if texts == nil {
		texts = map[string]string{}
	}
	for name, f := range s.Module {
		if texts[name], err = f.apply(filepath.Join(root, name)); err != nil {
			return nil, fmt.Errorf("overlay: %w", err)
		}
	}
	for name, text := range texts {
		file := filepath.Join(work, fmt.Sprintf("%d-%s", len(replace), filepath.Base(name)))
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return nil, err
		}
		replace[filepath.Join(root, name)] = file
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	file := filepath.Join(work, "overlay.json")
	return append(slices.Clone(s.Flags), "-overlay", file), os.WriteFile(file, overlay, 0o644)
}

// Root is the folder of the module that Conch is built from.
func Root(ctx context.Context) (string, error) {
	testcache.Disable()
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/conch-lock/conch").Output()
	if err != nil {
		return "", fmt.Errorf("overlay: where the source of conch is: %w", err)
	}
	return strings.TrimSpace(string(root)), nil
}
