package e2e

import (
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/sdk"
)

// TestReleasedData: the data directory of a node of each release, which was killed, has for
// today's program all that it had, rights and jobs as well as what ended and what is held.
func TestReleasedData(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) {
			r.RequireTier(t)
			t.Parallel()
			then := r.NeedProgram(t)
			c, err := cluster.New(cluster.Config{Binary: then, Dir: t.TempDir(), Nodes: 1})
			must(t, err)
			closing(t, c)
			startAll(t, c)
			n := c.Nodes()[0]
			u := &user{t: t, program: then, endpoint: n.Endpoint}
			if r.Level >= 3 {
				levelIs(t, c, r.Level, "")
				u.does("once job --every 24h --", "true")
				u.does("settings --quota 1GiB --history-age 2h")
				u.does("auth role set deploys", "acquire locks under deploy")
				u.does("auth grant add deploys team-a/")
				u.does("auth quota set team-a/ --sessions 100")
				u.does("auth identity block mallory")
				u.does("auth credential create ann")
			}
			client := dial(t, c)
			session, err := client.NewSession(within(t, 10*time.Second), sdk.WithTTL(5*time.Minute))
			must(t, err)
			lock, err := session.Lock(within(t, 10*time.Second), "held")
			must(t, err)
			before := pastOf(t, client)
			reports := []string{"locks ls", "elections ls", "kv get --prefix past/", "locks history past", "elections history past"}
			if r.Level >= 3 {
				reports = append(reports, "once status job", "settings", "auth role ls", "auth grant ls", "auth quota ls", "auth identity ls", "auth credential ls", "audit")
			}
			u.saw = nil
			for _, words := range reports {
				u.does(words)
			}
			want := u.saw
			must(t, n.Signal(syscall.SIGKILL))
			_, err = n.Ended(within(t, time.Minute))
			must(t, err)

			n.Binary, u.program, u.saw = binary, binary, nil
			startAll(t, c)
			_, newest := coordinator.Levels()
			levelIs(t, c, newest, "")
			for i, words := range reports {
				u.does(words)
				if got := u.saw[i]; got.code != 0 || want[i].code != 0 {
					t.Errorf("%s: status %d, in the release %d", words, got.code, want[i].code)
				}
				for _, d := range differences("", want[i].said, u.saw[i].said) {
					t.Errorf("%s: %s", words, d)
				}
			}
			if now := pastOf(t, client); !reflect.DeepEqual(now, before) {
				t.Errorf("the past is read as %+v, not %+v", now, before)
			}
			if info, err := client.ShowLock(within(t, 10*time.Second), "held"); err != nil || len(info.Holders) != 1 || info.Holders[0].Token != lock.Token() {
				t.Errorf("the lock with token %d is held by %+v: %v", lock.Token(), info.Holders, err)
			}
		})
	}
}
