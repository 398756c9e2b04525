package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/poll"
)

// sampleBackup returns the bytes of a well-formed backup file whose content is not a real state.
func sampleBackup(t *testing.T, cluster string, at time.Time) []byte {
	t.Helper()
	about, err := json.Marshal(coordinator.BackupInfo{Cluster: cluster, Cell: "default", Time: at, Revision: 7})
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	w, err := snapshot.NewBackupWriter(&file, snapshot.Meta{Index: 3, Term: 1, Conf: about})
	if err == nil {
		_, err = w.Write(make([]byte, 200_000))
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// shortSearchTimeout is the Timeout of a Source whose Copy returns only when the timeout expires.
const shortSearchTimeout = 300 * time.Millisecond

// newTestSource returns a Source with one in-process HTTP server for each handler.
func newTestSource(t *testing.T, handlers ...http.HandlerFunc) *Source {
	s := &Source{Cell: "default", Timeout: poll.Timeout, StallTimeout: 30 * time.Second}
	for _, h := range handlers {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		s.Endpoints = append(s.Endpoints, strings.TrimPrefix(server.URL, "http://"))
	}
	return s
}

func rejectingHandler(status int, code, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"code":%q,"message":%q,"definite":true}`, code, message)
	}
}

// TestCopyFailsOverAndRejectsIncompleteBackups checks that Copy skips a node that returns no backup, and rejects an
// incomplete backup with the reason.
func TestCopyFailsOverAndRejectsIncompleteBackups(t *testing.T) {
	file := sampleBackup(t, "conch", time.Now())
	gives := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(file) }
	for _, c := range []struct {
		what     string
		handlers []http.HandlerFunc
		is       error
		says     string
	}{
		{"the second node returns a backup", []http.HandlerFunc{rejectingHandler(503, "NO_LEADER", "none"), gives}, nil, ""},
		{"the first node loses its leader", []http.HandlerFunc{rejectingHandler(504, "UNKNOWN_OUTCOME", "leader changed"), gives}, nil, ""},
		{"another web server", []http.HandlerFunc{http.NotFound}, sdk.ErrNotEnabled, "unexpected HTTP status 404"},
		{"no leader", []http.HandlerFunc{rejectingHandler(503, "NO_LEADER", "nobody leads")}, sdk.ErrNoLeader, "nobody leads"},
		{"quorum lost", []http.HandlerFunc{rejectingHandler(504, "UNKNOWN_OUTCOME", "leader changed")}, sdk.ErrNoLeader, "use --stale"},
		{
			"another cell", []http.HandlerFunc{rejectingHandler(404, "CELL_NOT_FOUND", "no such cell"), gives},
			sdk.ErrCellNotFound, "no such cell",
		},
		{"aborted by the node", []http.HandlerFunc{func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", coordinator.BackupError)
			_, _ = w.Write(file[:100_000])
			w.Header().Set(coordinator.BackupError, "too slow")
		}}, nil, "too slow"},
		{"connection lost", []http.HandlerFunc{func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(file[:100_000])
			panic(http.ErrAbortHandler)
		}}, nil, "lost the connection"},
		{"damaged", []http.HandlerFunc{func(w http.ResponseWriter, _ *http.Request) {
			damaged := bytes.Clone(file)
			damaged[150_000] ^= 1
			_, _ = w.Write(damaged)
		}}, nil, "corrupt at byte"},
	} {
		t.Run(c.what, func(t *testing.T) {
			var out bytes.Buffer
			s := newTestSource(t, c.handlers...)
			isRetried := c.is == sdk.ErrNotEnabled || c.is == sdk.ErrNoLeader
			if isRetried {
				s.Timeout = shortSearchTimeout
			}
			var b Backup
			var err error
			poll.Eventually(t, "a response before the timeout", func() bool {
				b, err = s.Copy(t.Context(), &out)
				return !isRetried || !errors.As(err, new(*sdk.UnreachableError))
			})
			if c.says == "" {
				if err != nil {
					t.Fatalf("Copy failed: %v", err)
				}
				if b.Revision != 7 {
					t.Errorf("the backup has revision %d, want 7", b.Revision)
				}
				if b.Bytes != int64(len(file)) {
					t.Errorf("the backup reports %d bytes, want %d", b.Bytes, len(file))
				}
				if !bytes.Equal(out.Bytes(), file) {
					t.Errorf("Copy wrote %d bytes that differ from the backup, want the %d bytes that the node sent", out.Len(), len(file))
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("Copy returned the error %v, want %q in it", err, c.says)
			}
			if c.is != nil && !errors.Is(err, c.is) {
				t.Errorf("Copy returned the error %v, want it to wrap %v", err, c.is)
			}
		})
	}
	s := newTestSource(t, gives)
	s.Endpoints, s.Timeout = []string{"127.0.0.1:1"}, shortSearchTimeout
	if _, err := s.Copy(t.Context(), io.Discard); !errors.Is(err, sdk.ErrUnreachable) || !strings.Contains(err.Error(), "127.0.0.1:1") {
		t.Errorf("Copy from an unreachable node returned %v, want ErrUnreachable with the endpoint", err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	stopped := errors.New("told to stop")
	cancel(stopped)
	if _, err := s.Copy(ctx, io.Discard); !errors.Is(err, stopped) {
		t.Errorf("Copy with a canceled context returned %v, want the cause %q", err, stopped)
	}
}

// fullDiskWriter is a writer that fails like a full disk.
type fullDiskWriter struct{}

func (fullDiskWriter) Write([]byte) (int, error) {
	return 0, &fs.PathError{Op: "write", Path: "/backup/.part", Err: syscall.ENOSPC}
}

// TestWriteErrorNamesFileAndCause checks that a write error names the file and the cause, and not the node that the backup comes from.
func TestWriteErrorNamesFileAndCause(t *testing.T) {
	file := sampleBackup(t, "conch", time.Now())
	s := newTestSource(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(file) })
	toFull := func(io.Writer) (Backup, error) { return s.Copy(t.Context(), fullDiskWriter{}) }
	dir, err := filepath.EvalSymlinks(t.TempDir()) // On macOS, the path contains a symlink, which the errors resolve.
	if err != nil {
		t.Fatal(err)
	}
	plain := filepath.Join(dir, "plain")
	if err := os.WriteFile(plain, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	series, err := OpenSeries(dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer series.Close()
	for _, c := range []struct {
		save func() (Backup, error)
		want string
	}{
		{func() (Backup, error) { return toFull(nil) }, "cannot write the backup: write /backup/.part: no space left on device"},
		{func() (Backup, error) { return Save(toFull, plain) }, "cannot write " + plain + ": no space left on device"},
		{func() (Backup, error) { return series.Add(toFull) }, "cannot write " + dir + "/: no space left on device"},
		{func() (Backup, error) { return Save(toFull, filepath.Join(dir, "no", "x")) }, "cannot write " +
			dir + "/no/x: the directory " + dir + "/no does not exist"},
		{func() (Backup, error) { return Save(toFull, filepath.Join(plain, "x")) }, "cannot write " + plain + "/x: not a directory"},
	} {
		if _, err := c.save(); err == nil || err.Error() != c.want {
			t.Errorf("saving returned the error %v, want %q", err, c.want)
		}
	}
	if got := listFileNames(t, dir); !slices.Equal(got, []string{dirLockFile, "plain"}) {
		t.Errorf("the directory has the files %v, want only %s and plain", got, dirLockFile)
	}
}

func listFileNames(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// TestFailedSaveKeepsExistingFile checks that a failed Save keeps the existing file and leaves no other file behind.
func TestFailedSaveKeepsExistingFile(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "backup"), filepath.Join(dir, "link")
	content := sampleBackup(t, "conch", time.Now())
	good := func(out io.Writer) (Backup, error) {
		_, err := out.Write(content)
		return Backup{}, err
	}
	bad := errors.New("no")
	if b, err := Save(good, file); err != nil || b.File != file {
		t.Fatalf("Save returned File = %q and the error %v, want %q and no error", b.File, err, file)
	}
	_, err := Save(func(out io.Writer) (Backup, error) {
		_, _ = out.Write([]byte("part"))
		return Backup{}, bad
	}, file)
	if !errors.Is(err, bad) {
		t.Errorf("Save returned the error %v, want the download's error %q", err, bad)
	}
	if err := os.Symlink("backup", link); err != nil {
		t.Fatal(err)
	}
	if _, err := Save(good, link); err != nil {
		t.Error(err)
	}
	ahead := filepath.Join(dir, "ahead")
	if err := os.Symlink("later", ahead); err != nil {
		t.Fatal(err)
	}
	if b, err := Save(good, ahead); err != nil || b.File != filepath.Join(dir, "later") {
		t.Errorf("Save through a dangling link returned File = %q and the error %v, want the link's target %q and no error",
			b.File, err, filepath.Join(dir, "later"))
	}
	if _, err := Save(good, os.DevNull); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("Save to a device returned %v, want \"not a regular file\"", err)
	}
	if target, err := os.Readlink(link); err != nil || target != "backup" {
		t.Errorf("after Save, the link points to %q, error %v, want \"backup\" as before and no error", target, err)
	}
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, content) {
		t.Errorf("reading the file returned %d bytes (equal to the successful backup: %t) and the error %v, "+
			"want that backup's %d bytes and no error", len(got), bytes.Equal(got, content), err, len(content))
	}
	if got := listFileNames(t, dir); !slices.Equal(got, []string{"ahead", "backup", "later", "link"}) {
		t.Errorf("the directory has the files %v, want ahead, backup, later and link", got)
	}
}

// TestPruneKeepsNewestBackupsAndUnrelatedFiles checks that pruning keeps this cluster's newest backups, and leaves alone files
// that the Series did not write.
func TestPruneKeepsNewestBackupsAndUnrelatedFiles(t *testing.T) {
	dir := t.TempDir()
	begin := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	add := func(s *Series, cluster string, at time.Time) {
		t.Helper()
		b, err := s.Add(func(out io.Writer) (Backup, error) {
			_, err := out.Write(sampleBackup(t, cluster, at))
			return Backup{Cluster: cluster, Cell: "default", Time: at}, err
		})
		if err == nil {
			err = s.Prune(b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	foreign := []string{
		"conch-20200101T000000Z.snapshot",     // not a backup
		"conch-20200102T000000Z.snapshot",     // a copy of a backup that was taken at a different time
		"notes", "conch-20200103T000000Z.tar", // other names
	}
	for i, name := range foreign {
		content := []byte("mine")
		if i == 1 {
			content = sampleBackup(t, "conch", begin)
		}
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, ".conch-snapshots-1.part"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := OpenSeries(dir, 2)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := OpenSeries(dir, 2); !errors.Is(err, disk.ErrLocked) {
		t.Errorf("a second OpenSeries returned %v, want ErrLocked", err)
	}
	add(s, "other", begin)
	for i := range 4 {
		add(s, "conch", begin.Add(time.Duration(i+1)*time.Hour))
	}
	if newest, err := s.Newest(""); err != nil || !newest.Equal(begin.Add(4*time.Hour)) {
		t.Errorf("Newest = %v, error %v, want %v and no error", newest, err, begin.Add(4*time.Hour))
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	want := append([]string{
		dirLockFile, dirOrderFile, "conch-20260314T120000Z.snapshot", "conch-20260314T150000Z.snapshot", "conch-20260314T160000Z.snapshot",
	}, foreign...)
	slices.Sort(want)
	if got := listFileNames(t, dir); !slices.Equal(got, want) {
		t.Errorf("after pruning, the directory has %v, want %v", got, want)
	}
	if _, err := OpenSeries(filepath.Join(dir, "missing"), 2); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("OpenSeries of a missing directory returned %v, want ErrNotExist", err)
	}
}

// TestPruneKeepsLastWrittenBackupsDespiteClockJumps checks that pruning keeps the backups that were made last, regardless of the times
// in their names.
func TestPruneKeepsLastWrittenBackupsDespiteClockJumps(t *testing.T) {
	dir := t.TempDir()
	s, err := OpenSeries(dir, 3)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var made []string
	for i, year := range []int{2038, 2038, 2038, 2026, 2026, 2026, 2026, 1999, 1999, 2026, 2026} {
		at := time.Date(year, 1, 1+i, 0, 0, 0, 0, time.UTC)
		b, err := s.Add(func(out io.Writer) (Backup, error) {
			_, err := out.Write(sampleBackup(t, "conch", at))
			return Backup{Cluster: "conch", Cell: "default", Time: at}, err
		})
		if err == nil {
			err = s.Prune(b)
		}
		if err != nil {
			t.Fatal(err)
		}
		made = append(made, b.File)
		left, err := s.names()
		if want := made[max(0, len(made)-3):]; err != nil || !slices.Equal(left, want) {
			t.Fatalf("after adding %s, the series has %v, error %v, want %v and no error", b.File, left, err, want)
		}
		if newest, err := s.Newest(""); err != nil || !newest.Equal(at) {
			t.Errorf("Newest = %v, error %v, want %v and no error", newest, err, at)
		}
	}
}

// TestPartialFileIsRemovedFromDirectoryWithBracketInName checks that a directory name is not interpreted as a glob pattern.
func TestPartialFileIsRemovedFromDirectoryWithBracketInName(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups [old")
	partial := filepath.Join(dir, dirLockFile+"-1.part")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(partial, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := OpenSeries(dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := os.Stat(partial); err == nil {
		t.Errorf("the partial file %s still exists after OpenSeries, want it removed", partial)
	}
}
