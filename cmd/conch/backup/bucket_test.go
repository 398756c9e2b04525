package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// seaweedFSPort returns a free port that has no socket file of SeaweedFS, and removes the port's socket files after the test.
// SeaweedFS creates these files regardless of TMPDIR, and cannot start if another user has left one behind.
func seaweedFSPort(t *testing.T) int {
	t.Helper()
	for {
		ports, err := cluster.FreePorts(1)
		if err != nil {
			t.Fatal(err)
		}
		pattern := fmt.Sprintf("/tmp/seaweedfs-*-%d.sock", ports[0])
		if stale, _ := filepath.Glob(pattern); len(stale) > 0 {
			continue
		}
		t.Cleanup(func() {
			sockets, _ := filepath.Glob(pattern)
			for _, socket := range sockets {
				_ = os.Remove(socket)
			}
		})
		return ports[0]
	}
}

// startSeaweedFS starts SeaweedFS, and returns the environment variables for connecting to the server.
func startSeaweedFS(t *testing.T) map[string]string {
	t.Helper()
	weed := programs.Path(t, "weed")
	dir := t.TempDir()
	keys := filepath.Join(dir, "keys.json")
	err := os.WriteFile(keys, []byte(`{"identities": [{"name": "conch", "credentials": [{"accessKey": "conch", "secretKey": "secret"}], "actions": ["Admin", "Read", "List", "Write"]}]}`),
		0o600)
	if err != nil {
		t.Fatal(err)
	}
	args := []string{
		"server", "-dir=" + dir, "-ip=127.0.0.1", "-volume.max=20", "-master.volumeSizeLimitMB=64",
		"-master.telemetry=false", "-filer", "-s3", "-s3.port.iceberg=0", "-s3.config=" + keys,
	}
	s3Port := seaweedFSPort(t)
	args = append(args, fmt.Sprintf("-s3.port=%d", s3Port))
	for _, flag := range []string{
		"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc",
	} {
		args = append(args, fmt.Sprintf("-%s=%d", flag, seaweedFSPort(t)))
	}
	var log bytes.Buffer
	cmd := exec.Command(weed, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // SeaweedFS writes its log files there.
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, cluster.ProcessAttributes()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	env := map[string]string{
		"AWS_ACCESS_KEY_ID":     "conch",
		"AWS_SECRET_ACCESS_KEY": "secret",
		"AWS_ENDPOINT_URL":      fmt.Sprintf("http://127.0.0.1:%d", s3Port),
	}
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) { // retries until a bucket can be created
		b := openTestBucket(t, env, "s3://backups/")
		err := b.core.Client.MakeBucket(t.Context(), b.bucket, minio.MakeBucketOptions{ObjectLocking: true})
		if err == nil {
			return env
		}
		if time.Since(begun) > testenv.Timeout {
			t.Fatalf("cannot create a bucket within %v: %v\nSeaweedFS logged:\n%s", testenv.Timeout, err, log.Bytes())
		}
	}
}

func openTestBucket(t *testing.T, env map[string]string, name string) *Bucket {
	t.Helper()
	b, err := OpenBucket(t.Context(), name, func(name string) (string, bool) {
		v, ok := env[name]
		return v, ok
	}, testenv.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestS3BackupIsReadableKeptOnFailedSaveAndPrunedWhenOld saves a backup to object storage and reads it back. A failed backup must leave the
// existing object unchanged.
func TestS3BackupIsReadableKeptOnFailedSaveAndPrunedWhenOld(t *testing.T) {
	tier.Require(t, tier.CI, "starts an object store")
	t.Parallel() // the storage takes some seconds to start
	env := startSeaweedFS(t)
	one := openTestBucket(t, env, "s3://backups/a/one")
	want := sampleBackup(t, "conch", time.Now())
	large := append(slices.Clone(want), make([]byte, uploadPartBytes)...) // two parts
	for _, content := range [][]byte{large, want} {
		b, err := one.Save(func(out io.Writer) (Backup, error) {
			_, err := out.Write(content)
			return Backup{}, err
		})
		if err != nil || b.File != "s3://backups/a/one" {
			t.Fatalf("Save returned File = %q and the error %v, want s3://backups/a/one and no error", b.File, err)
		}
		if got := readBackup(t, one); !bytes.Equal(got, content) {
			t.Errorf("the %d bytes read back differ from the %d bytes saved, want them equal", len(got), len(content))
		}
	}
	for _, failure := range []error{errors.New("no leader"), io.ErrUnexpectedEOF} {
		for _, begin := range [][]byte{nil, want[:50], want} {
			_, err := one.Save(func(out io.Writer) (Backup, error) {
				_, _ = out.Write(begin)
				return Backup{}, failure
			})
			if !errors.Is(err, failure) {
				t.Errorf("Save with a failure after %d bytes returned %v, want %v", len(begin), err, failure)
			}
		}
	}
	if got := readBackup(t, one); !bytes.Equal(got, want) {
		t.Errorf("after failed saves, the object has %d bytes of different content, want the existing backup of %d bytes",
			len(got), len(want))
	}
	if _, err := openTestBucket(t, env, "s3://backups/none").Open(); err == nil || !strings.Contains(err.Error(), "s3://backups/none") {
		t.Errorf("Open of a missing object returned %v, want an error that names s3://backups/none", err)
	}

	series := openTestBucket(t, env, "s3://backups/a/").OpenSeries(2)
	var made []string
	for i, year := range []int{2038, 2026, 2026, 2026} {
		at := time.Date(year, 1, 1+i, 0, 0, 0, 0, time.UTC)
		b, err := series.Add(func(out io.Writer) (Backup, error) {
			_, err := out.Write(sampleBackup(t, "conch", at))
			return Backup{Cluster: "conch", Cell: "default", Time: at}, err
		})
		if err == nil {
			err = series.Prune(b)
		}
		if err != nil {
			t.Fatal(err)
		}
		made = append(made, b.File)
		time.Sleep(time.Second) // The storage's timestamps have a resolution of one second.
	}
	left, err := series.names()
	if err != nil || !slices.Equal(left, made[2:]) {
		t.Fatalf("after pruning, the series has %v, error %v, want %v and no error", left, err, made[2:])
	}
	if path.Base(left[0]) != "conch-20260103T000000Z.snapshot" {
		t.Errorf("the oldest backup is %s, want conch-20260103T000000Z.snapshot", left[0])
	}
}

func readBackup(t *testing.T, b *Bucket) []byte {
	t.Helper()
	in, err := b.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	content, err := io.ReadAll(in)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// TestBucketFailsIfStorageDoesNotRespond checks that each operation times out or fails if the storage does not respond or is unreachable.
func TestBucketFailsIfStorageDoesNotRespond(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	gone := httptest.NewServer(nil)
	gone.Close()
	for address, says := range map[string]string{silent.URL: "no response from", gone.URL: "cannot reach"} {
		env := map[string]string{"AWS_ACCESS_KEY_ID": "conch", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": address}
		b := openTestBucket(t, env, "s3://backups/one")
		b.stallTimeout = 300 * time.Millisecond
		_, err := b.Save(func(out io.Writer) (Backup, error) {
			_, err := out.Write(sampleBackup(t, "conch", time.Now()))
			return Backup{}, err
		})
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("Save to %s returned %v, want %q in the error", address, err, says)
		}
		if _, err := b.Open(); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("Open from %s returned %v, want %q in the error", address, err, says)
		}
	}
}

// TestOpenBucketRejectsInvalidSettings checks that missing or invalid settings are reported before any connection is made.
func TestOpenBucketRejectsInvalidSettings(t *testing.T) {
	env := map[string]string{"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
	for _, x := range []struct{ name, variable, value, says string }{
		{"s3:///x", "", "", "s3://BUCKET/NAME"},
		{"s3://b/x", "AWS_SECRET_ACCESS_KEY", "", "missing S3 credentials"},
		{"s3://b/x", "AWS_ENDPOINT_URL", "localhost:9000", "https://HOST:PORT"},
		{"s3://b/x", "AWS_ENDPOINT_URL", "http://localhost:9000/path", "https://HOST:PORT"},
	} {
		_, err := OpenBucket(t.Context(), x.name, func(name string) (string, bool) {
			if name == x.variable {
				return x.value, true
			}
			return env[name], true
		}, time.Second)
		if err == nil || !strings.Contains(err.Error(), x.says) {
			t.Errorf("OpenBucket(%s) with %s=%q returned %v, want %q in the error", x.name, x.variable, x.value, err, x.says)
		}
	}
}

// TestS3EnvironmentVariablesMayEndWithLineBreak checks that values may end with a line break, as they do when they come from a
// Windows file or from a secret.
func TestS3EnvironmentVariablesMayEndWithLineBreak(t *testing.T) {
	shown := make(chan string, 1)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		shown <- r.Header.Get("Authorization")
		w.WriteHeader(http.StatusNotFound)
	}))
	defer s.Close()
	b := openTestBucket(t, map[string]string{"AWS_ACCESS_KEY_ID": "conch\r", "AWS_SECRET_ACCESS_KEY": "secret\n",
		"AWS_REGION": "eu-west-1\r", "AWS_ENDPOINT_URL": s.URL + "\r"}, "s3://backups/one")
	if _, err := b.Open(); !strings.Contains(fmt.Sprint(err), "key does not exist") || len(shown) == 0 {
		t.Fatalf("Open returned the error %v after %d requests, want \"key does not exist\" after 1 request", err, len(shown))
	}
	if got := <-shown; !strings.Contains(got, "Credential=conch/") || !strings.Contains(got, "/eu-west-1/") {
		t.Errorf("the request is signed with %q, want the access key conch and the region eu-west-1", got)
	}
}

// TestClusterBackupsInS3AreListedAndPruned checks names, pruning and the choice of the newest backup in object storage.
func TestClusterBackupsInS3AreListedAndPruned(t *testing.T) {
	tier.Require(t, tier.CI, "starts an object store")
	t.Parallel() // the storage takes some seconds to start
	env := startSeaweedFS(t)
	s, c := openTestBucket(t, env, "s3://backups/a/").OpenSeries(2), &fakeCluster{at: noon}
	var last Backup
	for _, get := range []Getter{
		c.cellGetter("default"), c.cellGetter("default"), c.cellGetter("a"), c.cellGetter("b"), c.clusterGetter(),
		c.clusterGetter(), c.clusterGetter(),
	} {
		var err error
		last, err = s.Add(get)
		if err == nil {
			err = s.Prune(last)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	names, err := s.names()
	all, _ := s.namesInScope(allCellsScope)
	if err != nil || len(names) != 6 {
		t.Errorf("the series has %v, error %v, want 6 backups and no error", names, err)
	}
	if len(all) != 2 {
		t.Errorf("the series has the cluster backups %v, want 2 of them", all)
	}
	if !slices.Contains(all, last.File) {
		t.Errorf("the cluster backups are %v, want %s among them", all, last.File)
	}
	newest, err := s.NewestClusterBackup()
	if err != nil {
		t.Fatal(err)
	}
	if cells, err := readAll(readBackup(t, openTestBucket(t, env, newest))); err != nil || summarizeCells(cells) != "default a b" {
		t.Errorf("%s has the cells %v, error %v, want default, a and b and no error", newest, cells, err)
	}
	if got, missing := openTestBucket(t, env, newest).MayExist(), openTestBucket(t, env, "s3://backups/none").MayExist(); !got || missing {
		t.Errorf("MayExist = %t for %s and %t for s3://backups/none, want true and false", got, newest, missing)
	}
	testLoss(t, openTestBucket(t, env, "s3://backups/lost/").OpenSeries(2))
	testFixedName(t, openTestBucket(t, env, "s3://backups/fixed/one").Save, openTestBucket(t, env, "s3://backups/fixed/").OpenSeries(0))
}
