package e2e

import (
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/sdk"
)

// TestCurrentBinaryReadsDataDirectoryOfEachRelease kills a node of each release, and opens its data directory with the current binary.
// All data must be present: permissions, jobs, history and held locks.
func TestCurrentBinaryReadsDataDirectoryOfEachRelease(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			then := r.NeedProgram(t)
			c, err := cluster.New(cluster.Config{Binary: then, Dir: t.TempDir(), Nodes: 1})
			must(t, err)
			closeAtCleanup(t, c)
			startAll(t, c)
			n := c.Nodes()[0]
			u := &scriptUser{t: t, program: then, endpoint: n.Endpoint}
			if r.Level >= 3 {
				u.runCommand("once job --every 24h --", "true")
				u.runCommand("settings --quota 1GiB --history-age 2h")
				u.runCommand("auth role set deploys", "acquire locks under deploy")
				u.runCommand("auth grant add deploys team-a/")
				u.runCommand("auth quota set team-a/ --sessions 100")
				u.runCommand("auth identity block mallory")
				u.runCommand("auth credential create ann")
			}
			client := dialCluster(t, c)
			session, err := client.NewSession(timeoutContext(t, 10*time.Second), sdk.WithTTL(5*time.Minute))
			must(t, err)
			lock, err := session.Lock(timeoutContext(t, 10*time.Second), "held")
			must(t, err)
			before := readHistory(t, client)
			reports := []string{"locks ls", "elections ls", "kv get --prefix past/", "locks history past", "elections history past"}
			if r.Level >= 3 {
				reports = append(reports, "once status job", "settings", "auth role ls", "auth grant ls",
					"auth quota ls", "auth identity ls", "auth credential ls", "audit")
			}
			u.results = nil
			for _, words := range reports {
				u.runCommand(words)
			}
			want := u.results
			must(t, n.Signal(syscall.SIGKILL))
			_, err = n.Ended(timeoutContext(t, time.Minute))
			must(t, err)

			n.Binary, u.program, u.results = binary, binary, nil
			startAll(t, c)
			for i, words := range reports {
				u.runCommand(words)
				if got := u.results[i]; got.code != 0 || want[i].code != 0 {
					t.Errorf("conch %s exited with code %d after the upgrade and with code %d before it, want 0 for both",
						words, got.code, want[i].code)
				}
				for _, d := range findDifferences("", want[i].output, u.results[i].output) {
					t.Errorf("the output of conch %s differs from the release: %s", words, d)
				}
			}
			if now := readHistory(t, client); !reflect.DeepEqual(now, before) {
				t.Errorf("the history after the upgrade is %+v, want %+v", now, before)
			}
			info, err := client.ShowLock(timeoutContext(t, 10*time.Second), "held")
			if err != nil {
				t.Fatalf("ShowLock after the upgrade failed: %v", err)
			}
			if len(info.Holders) != 1 || info.Holders[0].Token != lock.Token() {
				t.Errorf("the holders after the upgrade are %+v, want one with token %d", info.Holders, lock.Token())
			}
		})
	}
}
