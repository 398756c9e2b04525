package released

import (
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// TestReleasedPackagesImportOnlyTheirOwnRelease checks that the released packages import each other at their overlay paths.
func TestReleasedPackagesImportOnlyTheirOwnRelease(t *testing.T) {
	added := NeedMachine(t).Added
	for _, name := range []string{"internal/record", "locks", "coordinator/store", "coordinator/machine"} {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(added)), func(file string) bool {
			return filepath.ToSlash(filepath.Dir(file)) == releasedCodeDir+"/"+name
		}) {
			t.Errorf("the build overlay has no file of the package %s, want at least 1", name)
		}
	}
	for name, text := range added {
		rest := strings.ReplaceAll(text, module+"/"+releasedCodeDir, "")
		if strings.HasPrefix(name, releasedCodeDir) && strings.Contains(rest, `"`+module) {
			t.Errorf("%s imports a Conch package from outside its release, want only Conch imports under %s", name, releasedCodeDir)
		}
	}
}

// TestCreateOnceCachesOnlySuccess checks that a cached path is not created again, and that a failed attempt is not cached.
func TestCreateOnceCachesOnlySuccess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cache", "thing")
	calls := 0
	thing := func(err error) func(string) error {
		return func(fresh string) error {
			calls++
			if err := os.WriteFile(fresh, []byte("x"), 0o644); err != nil {
				t.Fatal(err)
			}
			return err
		}
	}
	if _, err := createOnce(path, thing(os.ErrInvalid)); err != os.ErrInvalid {
		t.Errorf("createOnce with a failing function returned %v, want %v", err, os.ErrInvalid)
	}
	for range 2 {
		if got, err := createOnce(path, thing(nil)); got != path || err != nil {
			t.Errorf("createOnce returned the path %q and the error %v, want %q and no error", got, err, path)
		}
	}
	if calls != 2 {
		t.Errorf("the create function was called %d times, want 2: one failure and one success", calls)
	}
	// The cache has the file and its lock.
	if left, err := os.ReadDir(filepath.Dir(path)); len(left) != 2 || err != nil {
		t.Errorf("reading the cache returned the entries %v and the error %v, want the file and its lock, and no error", left, err)
	}
}

// TestConcurrentCreateOnceCallsCreatePathOnce checks that callers which need the same path at the same time create it only once.
func TestConcurrentCreateOnceCallsCreatePathOnce(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the cache has no file lock on Windows")
	}
	const callers = 8
	path := filepath.Join(t.TempDir(), "thing")
	var started, done sync.WaitGroup
	var calls atomic.Int32
	started.Add(callers)
	for range callers {
		done.Go(func() {
			started.Done()
			_, err := createOnce(path, func(fresh string) error {
				calls.Add(1)
				started.Wait()
				return os.WriteFile(fresh, nil, 0o644)
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	done.Wait()
	if calls.Load() != 1 {
		t.Errorf("%d concurrent createOnce calls created the file %d times, want once", callers, calls.Load())
	}
}
