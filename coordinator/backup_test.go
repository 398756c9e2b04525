package coordinator

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// readBackup downloads a backup from a node. givenUp is the reason if the node aborted the backup.
func readBackup(t *testing.T, client *http.Client, address, query string) (status int, body []byte, givenUp string) {
	t.Helper()
	resp, err := client.Post("http://"+address+"/snapshot"+query, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, body, resp.Trailer.Get(BackupError)
}

func parseBackup(t *testing.T, file []byte) *Backup {
	t.Helper()
	b, err := ReadBackup("test", bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// TestBackupFromFollowerIsCompleteAndRestoreEndsOldSessions checks that a backup from a follower contains all writes that were acknowledged
// earlier. The backup is restored as a new cell, which does not know the old client, its lock or its token. All nodes record the
// time of the backup.
func TestBackupFromFollowerIsCompleteAndRestoreEndsOldSessions(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		old := connectClient(t, c.addressOf(c.waitForLeader()))
		for i := range 300 {
			old.mustPut(fmt.Sprintf("key%d", i), strings.Repeat("x", 3000))
		}
		atNewestLevel(t, c.nodes[0])
		age := func(s *Server) time.Time {
			last := make(chan int64, 1)
			if err := s.defaultCell.loop.Group.Do(func() { last <- s.defaultCell.cell.Machine().LastBackupMillis() }); err != nil {
				t.Fatal(err)
			}
			return time.UnixMilli(<-last)
		}
		for _, s := range c.nodes {
			if at := age(s); at.Unix() != 0 {
				t.Errorf("before any backup, node %s records a last backup at %v, want none", s.Name(), at)
			}
		}
		session := old.openSession(5 * time.Second) // no keep-alives are sent for this session
		held := old.mustAcquire(session, 1, "held")
		last := old.mustPut("last", "value")
		begun := time.Now()
		status, file, givenUp := readBackup(t, testnet.HTTPClient(t), c.addressOf(c.anyFollower()), "")
		if status != 200 || givenUp != "" {
			t.Fatalf("the backup request got HTTP status %d, the abort reason %q and the body %.500q, want 200 and no reason",
				status, givenUp, file)
		}
		for _, s := range c.nodes {
			eventually(t, s.Name()+" to record the backup", func() bool { return age(s).After(begun.Add(-time.Minute)) })
		}
		b := parseBackup(t, file)
		if b.Revision < last {
			t.Errorf("the backup has revision %d, want at least %d", b.Revision, last)
		}
		if got, want := [3]int{b.Keys, b.Locks, b.Sessions}, [3]int{301, 1, 1}; got != want {
			t.Errorf("the backup's numbers of keys, locks and sessions are %v, want %v", got, want)
		}
		if b.Token != held.Token {
			t.Errorf("the backup's last fencing token is %d, want %d", b.Token, held.Token)
		}
		if b.LongestHold != 5*time.Second {
			t.Errorf("the backup's LongestHold is %v, want 5s", b.LongestHold)
		}
		if b.Stale {
			t.Error("the backup from a follower that has a leader has Stale = true, want false")
		}

		dir := filepath.Join(t.TempDir(), "new")
		cfg := RestoreConfig{DataDir: dir, Name: "r1", Peer: "127.0.0.1:1"}
		restored, err := b.Restore(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parseBackup(t, file).Restore(cfg); !errors.Is(err, raftnode.ErrNotEmpty) {
			t.Errorf("Restore into a directory with data = %v, want ErrNotEmpty", err)
		}
		s, err := Start(onTestNetwork(t, Config{
			Name: "r1", DataDir: dir, ListenClient: "127.0.0.1:0", ListenPeer: "127.0.0.1:0",
			InitialCluster: []Member{{"r1", "127.0.0.1:1"}}, Log: testLog{t},
		}))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { stopServer(t, s) })
		started := time.Now()
		waitReady(t, s)
		if took := time.Since(started); took < 15500*time.Millisecond {
			t.Errorf("the restored node was ready after %v, want at least the default TTL and lock delay", took)
		}
		client := connectClient(t, s.ClientAddress())
		if r := client.callRelease(session, 2, "held", held.Token); r.GetError().GetCode() != api.Code_SESSION_NOT_FOUND {
			t.Errorf("a release by the old session got %v after the restore, want SESSION_NOT_FOUND", r)
		}
		began := time.Now()
		again := client.openSession(time.Minute)
		next := client.callAcquire(acquireRequest(again, 1, "held")).GetAcquire()
		if next.GetState() != api.ClaimState_CLAIM_QUEUED {
			t.Fatalf("right after the restore, acquiring the old holder's lock got {%v}, want CLAIM_QUEUED", next)
		}
		granted := client.claimEvent(again, 1).GetGranted()
		if granted.GetToken() <= restored.Token {
			t.Errorf("the first grant after the restore has token %d, want more than %d", granted.GetToken(), restored.Token)
		}
		if restored.Token < held.Token+1<<32 {
			t.Errorf("the restore advanced the token from %d to %d, want it to advance by at least 1<<32", held.Token, restored.Token)
		}
		if took := time.Since(began); took < time.Second {
			t.Errorf("the old holder's lock was granted after %v, want at least 1s", took)
		}
	})
}

// TestBackupIsAbortedWhenStalledDownloadExceedsMemoryLimit checks that a client that does not read its backup cannot make the node retain
// an unlimited number of old rows. The client is told why its backup was aborted.
func TestBackupIsAbortedWhenStalledDownloadExceedsMemoryLimit(t *testing.T) {
	tier.Require(t, tier.CI, "it writes 36 MB of values")
	// The test runs in real time, because time must pass during the writes.
	node := newMemNode(t, func(cfg *Config) { cfg.maxBackupMemory, cfg.WriteTimeout = 1<<20, time.Minute })
	client := node.connectClient()
	write := func(keys int) {
		for i := range keys {
			client.mustPut(fmt.Sprintf("key%03d", i), strings.Repeat("x", 900_000))
		}
	}
	write(30) // more than a connection buffers
	resp, err := node.httpClient.Post("http://"+memNodeAddress+"/snapshot", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	write(10)
	if _, err := ReadBackup("slow", resp.Body); !strings.Contains(fmt.Sprint(err), "the file is truncated") {
		t.Errorf("ReadBackup of an aborted backup = %v, want an error that says that the file is truncated", err)
	}
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Error(err)
	}
	if reason := resp.Trailer.Get(BackupError); !strings.Contains(reason, "(limit 1 MiB)") {
		t.Errorf("the backup's abort reason is %q, want it to name the limit of 1 MiB", reason)
	}
}

// TestOfflineBackupIsCompleteAndLeavesDataDirUnchanged checks that a backup of a stopped node's data directory is complete and leaves
// the directory unchanged. The directory of a running node is rejected.
func TestOfflineBackupIsCompleteAndLeavesDataDirUnchanged(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		client := connectClient(t, c.addressOf(0))
		var last uint64
		for i := range 100 {
			last = client.mustPut(fmt.Sprintf("key%d", i), "value")
		}
		dir := filepath.Join(c.dir, "n1")
		if err := BackupStopped(dir, "conch", io.Discard); !errors.Is(err, disk.ErrLocked) {
			t.Errorf("BackupStopped of a running node = %v, want ErrLocked", err)
		}
		c.killNode(0)
		before := hashFiles(t, dir)
		var file bytes.Buffer
		if err := BackupStopped(dir, "conch", &file); err != nil {
			t.Fatal(err)
		}
		b := parseBackup(t, file.Bytes())
		if b.Revision != last {
			t.Errorf("the backup has revision %d, want %d", b.Revision, last)
		}
		if b.Keys != 100 {
			t.Errorf("the backup has %d keys, want 100", b.Keys)
		}
		if !b.Stale {
			t.Error("the backup of a stopped node has Stale = false, want true")
		}
		if b.Node != "n1" {
			t.Errorf("the backup names the node %q, want n1", b.Node)
		}
		if after := hashFiles(t, dir); !maps.Equal(before, after) {
			t.Errorf("the backup changed the names or contents of files in the data directory (%d files before, %d after), want no change",
				len(before), len(after))
		}
		if err := BackupStopped(dir, "other", io.Discard); err == nil || !strings.Contains(err.Error(), "--cluster") {
			t.Errorf("BackupStopped with another cluster's name = %v, want an error that names --cluster", err)
		}
		if err := BackupStopped(t.TempDir(), "conch", io.Discard); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("BackupStopped of an empty directory = %v, want ErrNotExist", err)
		}
	})
}

// hashFiles hashes the files in a directory, except for lock files, which name a process.
func hashFiles(t *testing.T, dir string) map[string][32]byte {
	t.Helper()
	out := map[string][32]byte{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.EqualFold(d.Name(), "lock") {
			return err
		}
		b, err := os.ReadFile(path)
		out[path] = sha256.Sum256(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestDamagedBackupsAndInvalidBackupOrRestoreCallsAreRejected checks that damaged and truncated backup files are rejected with a
// specific error. So are a backup of an unknown cell, too many concurrent backups, and a restore into a directory that is not empty.
func TestDamagedBackupsAndInvalidBackupOrRestoreCallsAreRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		client := node.connectClient()
		client.mustPut("key", "value")
		status, file, _ := readBackup(t, node.httpClient, memNodeAddress, "?stale")
		if status != 200 {
			t.Fatalf("the backup with ?stale has status %d, want 200", status)
		}
		if !parseBackup(t, file).Stale {
			t.Fatal("the backup with ?stale has Stale = false, want true")
		}
		for what, damaged := range map[string][]byte{
			"cut":     file[:len(file)-1],
			"longer":  append(bytes.Clone(file), 0),
			"changed": append(append(bytes.Clone(file[:200]), file[200]^1), file[201:]...),
			"empty":   nil,
			"other":   []byte(strings.Repeat("no backup", 20)),
		} {
			_, err := ReadBackup("b.conch", bytes.NewReader(damaged))
			corrupt := (*snapshot.CorruptError)(nil)
			if !errors.As(err, &corrupt) {
				t.Errorf("ReadBackup of the damaged file (case %q) returned the error %v, want a CorruptError", what, err)
			} else if corrupt.File != "b.conch" || !strings.Contains(err.Error(), "Use another backup") {
				t.Errorf("ReadBackup of the damaged file (case %q) returned the error %q with File = %q, want %q in it and File = b.conch",
					what, err, corrupt.File, "Use another backup")
			}
		}
		if status, body, _ := readBackup(t, node.httpClient, memNodeAddress, "?cell=other"); status != 404 ||
			!strings.Contains(string(body), "CELL_NOT_FOUND") {
			t.Errorf("the backup of an unknown cell got %d %s, want 404 with CELL_NOT_FOUND", status, body)
		}
		for range maxConcurrentBackups {
			node.defaultCell.backups.slots <- struct{}{}
		}
		if status, body, _ := readBackup(t, node.httpClient, memNodeAddress, ""); status != 429 ||
			!strings.Contains(string(body), "OVERLOADED") {
			t.Errorf("a backup above the concurrency limit got %d %s, want 429 with OVERLOADED", status, body)
		}
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "thing"), 0o700); err != nil {
			t.Fatal(err)
		}
		_, err := parseBackup(t, file).Restore(RestoreConfig{DataDir: dir, Name: "n", Peer: "127.0.0.1:1"})
		if !errors.Is(err, raftnode.ErrNotEmpty) {
			t.Errorf("Restore into a directory with a foreign subdirectory = %v, want ErrNotEmpty", err)
		}
	})
}

// TestRestoreListsOldAccessTokensUnlessAdministratorIsReplaced checks that a restore lists the access tokens that become valid again,
// unless it revokes them all by setting a new administrator.
func TestRestoreListsOldAccessTokensUnlessAdministratorIsReplaced(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	atNewestLevel(t, c.nodes[0])
	changePermissions(t, c.nodes[0], credentialChange("cron"))
	_, file, _ := readBackup(t, testnet.HTTPClient(t), c.addressOf(0), "")
	token := tokenOf("new")
	for _, x := range []struct {
		administrator *accesstoken.Token
		want          []AccessToken
	}{{nil, []AccessToken{{ID: tokenOf("cron").ID(), Identity: "cron"}}}, {&token, nil}} {
		r, err := parseBackup(t, file).Restore(RestoreConfig{
			DataDir:       filepath.Join(t.TempDir(), "new"),
			Name:          "r1",
			Peer:          "127.0.0.1:1",
			Administrator: x.administrator,
		})
		if err != nil || !slices.Equal(r.AccessTokens, x.want) {
			t.Errorf("Restore returned the access tokens %v and the error %v, want %v and no error", r.AccessTokens, err, x.want)
		}
	}
}
