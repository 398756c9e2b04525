//go:build linux

package e2e

import (
	"archive/zip"
	"bytes"
	"compress/flate"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

var shouldRecord = flag.Bool("record", false, "make TestRecordNewestRelease store the archive of the newest release")

// recorders maps each scenario to the function that has a release write its data. The result is stored as expectedFile.
var recorders = map[string]func(*recording) (expected any){
	"cluster":       recordCluster,
	"frontends":     recordFrontendData,
	"handles":       recordHandles,
	"backups":       recordBackupSeries,
	"workloads":     recordWorkloads,
	"alerts":        recordAlerts,
	"alert-details": recordAlertDetails,
	"warnings":      recordWarnings,
	"crontab":       recordNamedCrontab,
	"init":          recordInit,
	"restored":      recordRestoredCell,
}

const (
	// recordedHost is the address of the recorded nodes. A node first dials its peers at their stored addresses, so no other test may
	// listen on this host.
	recordedHost = "127.76.0.1"
	// storedTTL is the TTL of stored sessions. Cluster time stops while no node runs, so they do not expire in the archive.
	storedTTL = 12 * time.Hour
)

// TestRecordNewestRelease runs every scenario with the binary of the newest release. With -record, it stores the release's archive.
// Without that flag, it shows that the scenarios still work for the next release.
func TestRecordNewestRelease(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs the newest release in every scenario")
	requireShell(t)
	r, dir := released.Newest(), t.TempDir()
	program := r.NeedProgram(t)
	t.Run("scenarios", func(t *testing.T) {
		for scenario, record := range recorders {
			t.Run(scenario, func(t *testing.T) {
				t.Parallel()
				rec := &recording{&storedData{t: t, release: r, dir: t.TempDir()}, program}
				must(t, os.WriteFile(rec.path(expectedFile), toJSON(record(rec)), 0o600))
				must(t, copySparse(filepath.Join(dir, scenario), os.DirFS(rec.dir)))
			})
		}
	})
	if !*shouldRecord || t.Failed() {
		return
	}
	if _, err := os.Stat(archivePath(r)); err == nil {
		t.Fatalf("%s exists, and a committed archive must never change", archivePath(r))
	}
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	w.RegisterCompressor(zip.Deflate, func(out io.Writer) (io.WriteCloser, error) { return flate.NewWriter(out, flate.BestCompression) })
	must(t, w.AddFS(os.DirFS(dir)))
	must(t, w.Close())
	must(t, os.WriteFile(archivePath(r), archive.Bytes(), 0o644))
}

// recording is a scenario whose files a release is writing. No process may still write to them when the recorder returns.
type recording struct {
	*storedData
	program string // the released binary
}

// newCluster prepares nodes of the release, whose data directories are stored.
func (r *recording) newCluster(nodes int, args ...string) *cluster.Cluster {
	r.t.Helper()
	c := r.storedData.newCluster(nodes, args...)
	move := strings.NewReplacer("127.0.0.1", recordedHost).Replace
	for _, n := range c.Nodes() {
		n.Binary, n.Endpoint, n.Peer, n.Members = r.program, move(n.Endpoint), move(n.Peer), move(n.Members)
	}
	return c
}

// startSingleNode starts a cluster of one node, and returns a user of the node's binary.
func startSingleNode(t *testing.T, c *cluster.Cluster) (*cluster.Node, *scriptUser) {
	t.Helper()
	startAll(t, c)
	n := c.Nodes()[0]
	return n, &scriptUser{t: t, program: n.Binary, endpoint: n.Endpoint}
}

func openStoredSession(t *testing.T, client *sdk.Client) *sdk.Session {
	t.Helper()
	session, err := client.NewSession(timeoutContext(t, time.Minute), sdk.WithTTL(storedTTL))
	must(t, err)
	return session
}
