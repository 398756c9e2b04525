//go:build linux

package e2e

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// Each release has an archive of the data that its binary has written. The archive has a directory for each scenario, with data
// directories, backups and expectedFile. Users keep such data for the life of a cluster, so an archive must never change.
// released_record_test.go writes the archives.

// expectedFile holds what a release has reported about its data, as JSON.
const expectedFile = "expected.json"

func archivePath(r released.Release) string {
	return filepath.Join("testdata", "releases", r.Commit+".zip")
}

// storedData is a temporary copy of the files of one scenario of one release.
type storedData struct {
	t       *testing.T
	release released.Release
	dir     string
}

// forEachStoredRelease runs check in a parallel subtest for each release that has a scenario. Every release must have an archive. The
// newest release must have the scenario, and so must every release after the first that has it.
func forEachStoredRelease[Expected any](t *testing.T, scenario string, check func(*storedData, Expected)) {
	t.Helper()
	isRequired := false
	for _, r := range released.All {
		archive, err := zip.OpenReader(archivePath(r))
		if err != nil {
			t.Errorf("release %s has no stored data: %v; see chaos/released/README.md", r, err)
			continue
		}
		t.Cleanup(func() { archive.Close() })
		text, err := fs.ReadFile(archive, scenario+"/"+expectedFile)
		if err != nil {
			if isRequired || r == released.Newest() {
				t.Errorf("the stored data of release %s lacks the scenario %s: %v", r, scenario, err)
			}
			continue
		}
		isRequired = true
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			var expected Expected
			must(t, json.Unmarshal(text, &expected))
			files, err := fs.Sub(archive, scenario)
			must(t, err)
			s := &storedData{t: t, release: r, dir: t.TempDir()}
			must(t, copySparse(s.dir, files))
			check(s, expected)
		})
	}
}

func (s *storedData) path(name string) string { return filepath.Join(s.dir, name) }

func (s *storedData) isNewest() bool { return s.release == released.Newest() }

// newCluster prepares nodes of today's binary on free ports. Their data directories are n1, n2 and so on in the scenario's directory.
func (s *storedData) newCluster(nodes int, args ...string) *cluster.Cluster {
	s.t.Helper()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: s.t.TempDir(), Nodes: nodes, Args: args})
	must(s.t, err)
	closeAtCleanup(s.t, c)
	for _, n := range c.Nodes() {
		n.Data = s.path(n.Name)
	}
	return c
}

// awaitLevel waits until a cell serves reads at a feature level or a higher one, and returns a client of the cell.
func awaitLevel(t *testing.T, c *cluster.Cluster, cell string, level int) (client *sdk.Client) {
	t.Helper()
	ctx := timeoutContext(t, testenv.Timeout)
	waitForSuccess(t, "cell "+cell+" to serve", func() (err error) {
		client, err = c.Dial(ctx, sdk.Config{Cell: cell})
		return err
	})
	t.Cleanup(func() { client.Close() })
	waitFor(t, fmt.Sprint("cell ", cell, " to reach feature level ", level), func() bool {
		status, err := admin.New(client).Status(ctx)
		return err == nil && status.Level >= level && errorOf(client.Range(ctx, sdk.One("any"))) == nil
	})
	return client
}

func awaitNewestLevel(t *testing.T, c *cluster.Cluster, cell string) *sdk.Client {
	t.Helper()
	_, newest := coordinator.Levels()
	return awaitLevel(t, c, cell, newest)
}

// copySparse is like os.CopyFS, but omits sockets, and leaves holes for blocks of zeros. Most of a log segment is preallocated zeros.
func copySparse(dir string, files fs.FS) error {
	return fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(dir, name), 0o700)
		case !entry.Type().IsRegular():
			return nil
		}
		from, err := files.Open(name)
		if err != nil {
			return err
		}
		defer from.Close()
		if err := writeSparse(filepath.Join(dir, name), from); err != nil {
			return fmt.Errorf("copy %s: %w", name, err)
		}
		return nil
	})
}

func writeSparse(path string, from io.Reader) error {
	to, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer to.Close()
	block, zeros := make([]byte, 32<<10), make([]byte, 32<<10)
	for size := int64(0); ; {
		n, readErr := from.Read(block)
		if !bytes.Equal(block[:n], zeros[:n]) {
			if _, err := to.WriteAt(block[:n], size); err != nil {
				return err
			}
		}
		size += int64(n)
		if readErr == io.EOF {
			return to.Truncate(size)
		}
		if readErr != nil {
			return readErr
		}
	}
}
