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

	"github.com/conch-lock/conch/testkit/testcache"
)

// Source describes the changes to the source for one build. Paths are relative to the module root.
type Source struct {
	Module map[string]File   // The files to modify.
	Added  map[string]string // The contents of the files to add.
	Flags  []string          // Additional arguments of go build.
}

// File describes the changes to one file.
type File struct {
	Replacements []Replacement
	Append       string // Text to append to the file.
}

// Replacement replaces the text From, which must occur in the file, with To.
type Replacement struct{ From, To string }

// applyTo returns the contents of the file at path original with the changes applied.
func (f File) applyTo(original string) (string, error) {
	b, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	text := string(b)
	for _, t := range f.Replacements {
		if !strings.Contains(text, t.From) {
			return "", fmt.Errorf("%s has changed: %q is not in it", original, t.From)
		}
		text = strings.ReplaceAll(text, t.From, t.To)
	}
	return text + f.Append, nil
}

// Build builds a main package, such as "./cmd/conch" relative to root, with the changes in source. It writes the binary to program.
func Build(ctx context.Context, root, main, program string, source Source) error {
	work, err := os.MkdirTemp("", "conch-overlay-") // The directory is outside the module, so that go does not find packages there.
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	flags, err := Flags(root, work, source)
	if err != nil {
		return err
	}
	program, err = filepath.Abs(program)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"build", "-o", program}, flags, []string{main})...)
	cmd.Dir = root
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("overlay: build %s: %w\n%s", main, err, output)
	}
	return nil
}

// Flags returns the flags that make go build, go test or go vet see the module at root with the changes in s. It writes the changed
// files to the directory work, which must exist until the go command has finished.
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
		texts[name], err = f.applyTo(filepath.Join(root, name))
		if err != nil {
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

// Root returns the root directory of the Conch module.
func Root(ctx context.Context) (string, error) {
	testcache.Disable()
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/conch-lock/conch").Output()
	if err != nil {
		return "", fmt.Errorf("overlay: find the Conch module: %w", err)
	}
	return strings.TrimSpace(string(root)), nil
}
