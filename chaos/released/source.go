package released

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// Release is a released commit, whose data the current code must open.
type Release struct {
	Commit  string
	Level   int    // The highest feature level that the release supports. Several releases can have the same level.
	Version string // Empty for the releases before 1.0.0.
}

// All lists the releases, oldest first.
var All = []Release{
	{Commit: "690a838", Level: 2},
	{Commit: "c2e00c8", Level: 3},
	{Commit: "84e56e2", Level: 4, Version: "1.0.0"},
	{Commit: "752f373", Level: 5, Version: "1.1.0"},
	{Commit: "8040c79", Level: 6, Version: "1.2.0"},
	{Commit: "eb2501f", Level: 6, Version: "1.3.0"},
	{Commit: "7f2faf9", Level: 6, Version: "1.4.0"},
	{Commit: "ea0f3651", Level: 6, Version: "1.5.0"},
	{Commit: "cc37517d", Level: 6, Version: "1.6.0"},
	{Commit: "c842b2f0", Level: 7, Version: "1.7.0"},
	{Commit: "f53facb1", Level: 7, Version: "1.8.0"},
}

// Since returns the release with a version and all later releases. It panics if no release has the version.
func Since(version string) []Release {
	i := slices.IndexFunc(All, func(r Release) bool { return r.Version == version })
	if i < 0 {
		panic("no release has the version " + version)
	}
	return All[i:]
}

// Version returns the release with a version. It panics if there is none.
func Version(version string) Release { return Since(version)[0] }

// Newest returns the latest release, the only one whose nodes, clients and programs must work with the current code.
func Newest() Release { return All[len(All)-1] }

// String returns the release's commit.
func (r Release) String() string { return r.Commit }

// ErrNoHistory reports that this clone does not have the commit of a release.
var ErrNoHistory = errors.New("the repository's history has no commit")

// Source unpacks the released source and returns its directory, which the caller must not modify. The directory stays in the
// repository's .cache. The Go build cache identifies packages by directory, so later builds take only a second.
func (r Release) Source(ctx context.Context) (folder string, err error) {
	root, err := r.findRepository(ctx)
	if err != nil {
		return "", err
	}
	return createOnce(filepath.Join(root, ".cache", "released", r.Commit), func(unpacked string) error {
		archive := unpacked + ".tar"
		defer os.Remove(archive)
		if err := os.Mkdir(unpacked, 0o755); err != nil {
			return err
		}
		for _, command := range [][]string{
			{"git", "-C", root, "archive", "-o", archive, r.Commit}, {"tar", "-xf", archive, "-C", unpacked},
		} {
			if output, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
				return fmt.Errorf("unpack the source of %s: %w: %s", r, err, output)
			}
		}
		return nil
	})
}

// findRepository returns the root directory of the current Git repository, which must have the release's commit.
func (r Release) findRepository(ctx context.Context) (string, error) {
	root, err := findRepositoryRoot(ctx)
	if err != nil {
		return "", err
	}
	if exec.CommandContext(ctx, "git", "-C", root, "cat-file", "-e", r.Commit+"^{commit}").Run() != nil {
		return "", fmt.Errorf("%w %s", ErrNoHistory, r)
	}
	return root, nil
}

// createOnce returns a path in the cache, and calls create if the path does not exist. create writes to a temporary path, which is
// then renamed, so the result appears atomically. Concurrent processes wait for the process that creates the path.
func createOnce(path string, create func(path string) error) (string, error) {
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := lockExclusive(lock); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	dir, err := os.MkdirTemp(filepath.Dir(path), "new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	fresh := filepath.Join(dir, filepath.Base(path))
	if err := create(fresh); err != nil {
		return "", err
	}
	if err := os.Rename(fresh, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return path, nil
}

// findRepositoryRoot returns the root directory of the current Git repository.
func findRepositoryRoot(ctx context.Context) (string, error) {
	top, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoHistory, err)
	}
	return strings.TrimSpace(string(top)), nil
}

// NeedSource is like Source, for use in a test. It skips the test in the quick tier, and in a clone without history.
func (r Release) NeedSource(t testing.TB) (folder string) {
	t.Helper()
	tier.Require(t, tier.CI, "it compares with a release")
	folder, err := r.Source(t.Context())
	skipOrFail(t, err)
	return folder
}

// NeedFile returns one file of the released source, without unpacking the others. It skips the test in the same cases as NeedSource.
func (r Release) NeedFile(t testing.TB, path string) (text string) {
	t.Helper()
	tier.Require(t, tier.CI, "it compares with a release")
	root, err := r.findRepository(t.Context())
	skipOrFail(t, err)
	content, err := exec.CommandContext(t.Context(), "git", "-C", root, "show", r.Commit+":"+path).Output()
	if err != nil {
		t.Fatalf("read %s of release %s: %v", path, r, err)
	}
	return string(content)
}

func skipOrFail(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, ErrNoHistory) {
		testenv.SkipMissing(t, "%v: fetch it (git fetch --unshallow) to compare with the releases", err)
	}
	if err != nil {
		t.Fatal(err)
	}
}
