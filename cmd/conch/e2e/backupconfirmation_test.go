package e2e

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestBackupWithFailedUploadIsNotRecordedAsDone checks that a backup whose upload fails after the download is not recorded as done. The
// record is the source of conch_backup_timestamp_seconds, so it would silence the backup alerts.
func TestBackupWithFailedUploadIsNotRecordedAsDone(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster of real processes")
	t.Parallel()
	storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer storage.Close()
	c, dir, ctx := startCluster(t), t.TempDir(), timeoutContext(t, 3*time.Minute)
	env := []string{"CONCH_TIMEOUT=30s", "AWS_ENDPOINT_URL=" + storage.URL, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"}
	run := func(args ...string) commandResult {
		return runConch(ctx, dir, env, append([]string{endpointsFlag(c)}, args...)...)
	}
	must(t, run("cells", "create", "billing").err())

	if o := run("snapshot", "save", "--all-cells", "s3://backups/conch.snapshot"); o.code != 1 {
		t.Fatalf("a backup to a storage that rejects uploads exited with code %d, want 1: %s%s", o.code, o.out, o.errors)
	}
	must(t, run("snapshot", "save", "--all-cells", "conch.snapshot").err())
	for _, cell := range []string{"default", "billing"} {
		var begun, done int
		waitFor(t, "the stored backup in the audit log of "+cell, func() bool {
			begun, done = 0, 0
			lastIsDone := false
			for line := range strings.Lines(run("audit", "--cell", cell).out) {
				if strings.Contains(line, "read snapshots") {
					lastIsDone = !strings.Contains(line, "begun")
					if lastIsDone {
						done++
					} else {
						begun++
					}
				}
			}
			return lastIsDone
		})
		if done != 1 {
			t.Errorf("the audit log of cell %s records %d backups as done and %d as begun, want 1 as done", cell, done, begun)
		}
	}
}
