package released

import (
	"errors"
	"go/build"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

// isPublic reports whether a directory, relative to the repository's root, belongs to the public Go API.
func isPublic(dir string) bool {
	top, _, _ := strings.Cut(dir, "/")
	return top == "sdk" || top == "conchtest"
}

// TestGoAPIIsCompatibleWithNewestRelease checks that every name which the guides of the newest release show keeps its signature, and
// that the changelog lists every other name that has changed, moved or gone.
func TestGoAPIIsCompatibleWithNewestRelease(t *testing.T) {
	t.Parallel()
	tool := buildAPICompare(t)
	source := Newest().NeedSource(t)
	modules := publicPackages(t, source)
	for _, want := range []string{"sdk", "sdk/once", "conchtest"} {
		if !slices.Contains(modules["."], want) {
			t.Fatalf("the public packages of the release are %v, want %s among them", modules, want)
		}
	}
	promise := apiPromise{shown: codeInGuides(t, source), listed: movedNames(t, repositoryRoot(t))}
	for _, name := range []string{"sdk: Dial", "sdk: (*Client).Lead", "sdk: Config.SessionTTL", "sdk: WithElectionDelay"} {
		if !promise.isShown(parseChange(name + ": removed")) {
			t.Fatalf("the guides of the release do not seem to show %s, want the name to be found", name)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(modules)) {
		t.Run(path.Join("conch", dir), func(t *testing.T) {
			for _, change := range incompatibleChanges(t, tool, source, repositoryRoot(t), dir, modules[dir]) {
				if violation := promise.violation(change); violation != "" {
					t.Errorf("incompatible API change since the release: %s; %s", change, violation)
				}
			}
		})
	}
}

// TestGoAPIDiffReportsOnlyBreakingChanges runs the discovery and the comparison of TestGoAPIIsCompatibleWithNewestRelease on two
// versions of a small repository.
func TestGoAPIDiffReportsOnlyBreakingChanges(t *testing.T) {
	t.Parallel()
	tool := buildAPICompare(t)
	const goMod = "module example.com/m\n\ngo 1.27\n"
	old := writeTree(t, map[string]string{
		"go.mod":              goMod,
		"sdk/a/a.go":          "package a\nconst Limit = 1\ntype T struct{ Field, Kept int }\nfunc (T) Method() {}\nfunc Removed() {}\nfunc Changed(int) {}\nfunc private() {}",
		"sdk/s/s.go":          "package s\ntype Open struct{ A int }\ntype Closed struct{ A, b int }",
		"sdk/a/b/b.go":        "package b\nfunc F() {}",
		"sdk/m/m.go":          "package m\ntype Moved struct{ Kept, Lost int }\nfunc (*Moved) Method() {}\ntype Former int\nfunc Same(Moved) {}\nfunc Swapped(Moved) {}",
		"sdk/u/u.go":          "package u\nimport \"example.com/m/sdk/m\"\nfunc Same(m.Former) {}\nfunc Swapped(m.Former) {}",
		"sdk/a/internal/i.go": "package internal\nfunc F() {}",
		"server/s.go":         "package server\nfunc F() {}",
		"cmd/cli/c.go":        "package cli\nfunc F() {}",
		"sdk/tool/main.go":    "package main\nfunc F() {}",
		"sdk/nested/go.mod":   "module example.com/m/sdk/nested\n\ngo 1.27\n",
		"sdk/nested/n.go":     "package nested\nfunc F() {}",
	})
	current := writeTree(t, map[string]string{
		"go.mod":     goMod,
		"sdk/a/a.go": "package a\nconst Limit = 2\ntype T struct{ Kept, Added int }\nfunc Changed(string) {}\nfunc Added() {}",
		"sdk/s/s.go": "package s\ntype Open struct{ A, b int }\ntype Closed struct{ A, b, c int }",
		// An alias is compatible, but must not hide other changes.
		"internal/i/i.go": "package i\ntype Moved struct{ Kept int }",
		"sdk/m/m.go":      "package m\nimport \"example.com/m/internal/i\"\ntype Moved = i.Moved\ntype Renamed int\ntype Former = Renamed\nfunc Same(Moved) {}\nfunc Swapped(*Moved) {}",
		"sdk/u/u.go":      "package u\nimport \"example.com/m/sdk/m\"\nfunc Same(m.Renamed) {}\nfunc Swapped(int) {}",
	})
	var got []string
	for dir, packages := range publicPackages(t, old) {
		got = append(got, incompatibleChanges(t, tool, old, current, dir, packages)...)
	}
	slices.Sort(got)
	want := []string{
		"example.com/m/sdk/a: Changed: changed from func(int) to func(string)",
		"example.com/m/sdk/a: Limit: value changed from 1 to 2",
		"example.com/m/sdk/a: Removed: removed",
		"example.com/m/sdk/a: T.Field: removed",
		"example.com/m/sdk/a: T.Method: removed",
		"example.com/m/sdk/m: (*Moved).Method: removed",
		"example.com/m/sdk/m: Moved.Lost: removed",
		"example.com/m/sdk/m: Swapped: changed from func(Moved) to func(*Moved)",
		"example.com/m/sdk/s: Open.b: first unexported field added",
		"example.com/m/sdk/u: Swapped: changed from func(example.com/m/sdk/m.Former) to func(int)",
		"sdk/a/b: package removed",
		"sdk/nested: package removed",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the API comparison reported the changes:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func writeTree(t *testing.T, files map[string]string) (root string) {
	root = t.TempDir()
	for name, text := range files {
		file := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// publicPackages returns the directories of the public packages that another module can import, grouped by the directory of their
// module. All directories are relative to root.
func publicPackages(t *testing.T, root string) map[string][]string {
	t.Helper()
	tree, modules := os.DirFS(root), map[string][]string{}
	err := fs.WalkDir(tree, ".", func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir():
			return err
		case entry.Name() == "internal" || entry.Name() == "testdata":
			return fs.SkipDir
		case !isPublic(dir) || !isLibrary(t, filepath.Join(root, dir)):
			return nil
		}
		moduleDir := dir
		for ; moduleDir != "."; moduleDir = path.Dir(moduleDir) {
			if _, err := fs.Stat(tree, path.Join(moduleDir, "go.mod")); err == nil {
				break
			}
		}
		modules[moduleDir] = append(modules[moduleDir], dir)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return modules
}

// isLibrary reports whether a directory exists and has a package that is neither a command nor only tests.
func isLibrary(t *testing.T, dir string) bool {
	t.Helper()
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	p, err := build.ImportDir(dir, 0)
	if _, empty := errors.AsType[*build.NoGoError](err); err != nil && !empty {
		t.Fatalf("reading the Go package in %s: %v", dir, err)
	}
	return len(p.GoFiles) > 0 && !p.IsCommand()
}

// incompatibleChanges compares packages of one module in two source trees, and returns a line for each change that can
// break a caller.
func incompatibleChanges(t *testing.T, tool, oldRoot, newRoot, moduleDir string, packages []string) (changes []string) {
	t.Helper()
	var patterns []string
	for _, dir := range packages {
		if isLibrary(t, filepath.Join(newRoot, dir)) {
			patterns = append(patterns, "./"+strings.TrimPrefix(dir+"/", moduleDir+"/"))
		} else {
			changes = append(changes, dir+": package removed")
		}
	}
	if len(patterns) == 0 {
		return changes
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), tool,
		append([]string{filepath.Join(oldRoot, moduleDir), filepath.Join(newRoot, moduleDir)}, patterns...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("apicompare failed: %v; stderr:\n%s", err, &stderr)
	}
	for line := range strings.Lines(string(out)) {
		changes = append(changes, strings.TrimSpace(line))
	}
	return changes
}

// buildAPICompare builds the comparison tool with the dependencies that tools/go.mod pins.
func buildAPICompare(t *testing.T) (tool string) {
	t.Helper()
	tier.Require(t, tier.CI, "it builds the API comparison tool")
	testcache.Disable()
	tool = filepath.Join(t.TempDir(), "apicompare")
	buildMutex.Lock()
	defer buildMutex.Unlock()
	flags := overlay.Source{Flags: []string{"-modfile=tools/go.mod", "-race=false"}}
	if err := overlay.Build(t.Context(), repositoryRoot(t), "./chaos/released/testdata/apicompare", tool, flags); err != nil {
		t.Fatal(err)
	}
	return tool
}

// buildMutex lets the second test that needs the tool find its packages in the build cache.
var buildMutex sync.Mutex

func repositoryRoot(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return root
}
