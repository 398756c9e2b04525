//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestNotifyRecipeSendsEachChangeOnce(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	programs.Require(t, "curl")
	programs.Require(t, "jq")
	t.Parallel()
	var pings atomic.Int32
	var isChatDown atomic.Bool
	messages := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		var body struct{ Text string }
		switch {
		case request.URL.Path == "/ping/jobs":
			pings.Add(1)
		case isChatDown.Load(): // A redirect to a login page is no delivery.
			http.Redirect(w, request, "/login", http.StatusFound)
		case json.NewDecoder(request.Body).Decode(&body) != nil:
			w.WriteHeader(http.StatusBadGateway)
		default:
			messages <- body.Text
		}
	}))
	defer server.Close()
	r := newRecipe(t, startCluster(t))
	local := strings.NewReplacer("https://monitor.example.com", server.URL, "https://chat.example.com", server.URL, "/usr/local/bin", ".")
	r.writeExecutable("crontab", "no_proxy=127.0.0.1\n"+local.Replace(exampleWith(t, "docs/jobs.md", "HEARTBEAT_URL")))
	r.writeExecutable("send-to-chat", exampleWith(t, "docs/jobs.md", "--data-binary"))
	run := func(script string, wantCode int) { r.wantExit(r.startShell(script), wantCode) }
	pass := func(situation string, want ...string) {
		t.Helper()
		wantCode, wantPings := 0, int32(1)
		if isChatDown.Load() {
			wantCode, wantPings = 1, 0
		}
		run("conch cron crontab --run notify", wantCode)
		if got := pings.Swap(0); got != wantPings || len(messages) != len(want) {
			t.Fatalf("%s: got %d heartbeats and %d messages, want %d and %q", situation, got, len(messages), wantPings, want)
		}
		for _, start := range want {
			if got := <-messages; !strings.HasPrefix(got, start) {
				t.Errorf("%s: got the message %q, want it to start with %q", situation, got, start)
			}
		}
	}
	pass("without another job")
	run("conch once backup --cron @yearly -- sh -c 'exit 3'", 3)
	pass("after a failure", "job backup failed with exit code 3 (host ")
	pass("while the job stays failed")

	const odd = `a "b" $(c) \d <!here> & @all [e](https://example.com)`
	const escaped = `a "b" $(c) \d &lt;!here&gt; &amp; @` + "\u200ball [e]\u200b(https://\u200bexample.com)"
	run("conch once '"+odd+"' --cron @yearly -- false", 1)
	isChatDown.Store(true)
	pass("while the chat is down")
	isChatDown.Store(false)
	pass("after a second failure", "job "+escaped+" failed")
	run("conch once run backup -- true && conch jobs pause '"+odd+"'", 0)
	pass("after a repair and a pause", "job "+escaped+" was paused", "job backup has recovered")

	declareLastDueTime(t, dialCluster(t, r.cluster), "invoices", anHourAgo(), "UTC")
	pass("while a job is late", "job invoices is late")
	run("conch jobs rm invoices", 0)
	pass("after a removal", "job invoices was removed")

	var many []string
	for i := range 21 {
		if _, err := dialCluster(t, r.cluster).Put(t.Context(), fmt.Sprintf("once/broken%02d\n", i), []byte("no record")); err != nil {
			t.Fatal(err)
		}
		many = append(many, fmt.Sprintf("job broken%02d  ", i))
	}
	pass("after many problems", many[:20]...)
	pass("in the next pass", many[20:]...)
}

func TestNotifyFailsInsteadOfSendingMessagesThatItCannotRecord(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	r := newRecipe(t, startCluster(t))
	r.wantExit(r.startShell(`conch auth quota set notified/ --key-bytes 8 || exit 9
conch once a --cron @yearly -- false
conch once b --cron @yearly -- false
conch jobs notify -- cat >sent 2>errors && exit 8
test ! -s sent && grep 'job "b" was not sent, because it cannot be recorded' errors || exit 7
conch auth quota rm notified/ && conch jobs notify -- cat >sent || exit 6
grep 'job a failed' sent && grep 'job b failed' sent`), 0)
}

func TestNotifySendsAlertsWhileStorageQuotaIsFull(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	r := newRecipe(t, startCluster(t))
	r.wantExit(r.startShell(`conch once a --cron @yearly -- false
conch settings --quota 1MiB || exit 9
i=0; while conch kv put fill/$i "$(printf '%0100000d' 0)"; do i=$((i + 1)); done
conch jobs notify -- cat >sent && exit 8
grep 'job a failed' sent`), 0)
}

// A role or a quota may allow only the keys notified/SENDER/NAME.
func TestNotifySendsEachChangeOnceWithOnlyTheKeysOfStates(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	for name, restrict := range map[string]string{
		"quota": `conch auth quota set notified/ --keys 3`,
		"role": `export CONCH_INSECURE=true
conch auth enable --out admin.token
export CONCH_CREDENTIAL_FILE=admin.token
conch auth role set jobs "acquire locks everything" "observe elections everything" "read,write keys under notified/notify"
conch auth grant add jobs cron
conch auth credential create cron --out cron.token
export CONCH_CREDENTIAL_FILE=cron.token`,
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecipe(t, startCluster(t))
			r.wantExit(r.startShell("set -ex\n"+restrict+`
pass() { conch once run notify -- conch jobs notify -- cat 2>warnings; }
conch once notify --cron @yearly -- conch jobs notify -- cat
conch once backup --cron @yearly -- false || true
conch once export --cron @yearly -- false || true
pass >sent
grep 'job backup failed' sent
grep 'job export failed' sent
grep 'need permission and quota' warnings
pass >sent
test ! -s sent
conch once run backup -- true
pass >sent
grep 'job backup has recovered' sent
pass >sent
test ! -s sent`), 0)
		})
	}
}

func TestNotifyWithoutPrefixCoversWhatItsIdentityMaySee(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	r := newRecipe(t, startCluster(t))
	r.wantExit(r.startShell(`set -ex
export CONCH_INSECURE=true
conch auth enable --out admin.token
export CONCH_CREDENTIAL_FILE=admin.token
for job in shop/export billing/dunning other/backup; do conch once $job --cron @yearly -- false || true; done
conch auth grant add client shop/cron --under shop
conch auth grant add reader shop/cron --under billing
conch auth credential create shop/cron --out cron.token
conch auth quota set shop/ --keys 100
export CONCH_CREDENTIAL_FILE=cron.token
for i in $(seq 90); do echo "put shop/key$i 1"; done | conch kv txn
conch once shop/notify --cron @yearly -- conch jobs notify -- cat >sent
grep 'job shop/export failed' sent
grep 'job billing/dunning failed' sent
grep 'warning: the quota of shop/ is nearly exhausted' sent
test $(wc -l <sent) = 3
conch kv del --prefix shop/key
conch once run shop/notify -- conch jobs notify -- cat >sent
grep 'conch status no longer warns: the quota of shop/' sent
test $(wc -l <sent) = 1`), 0)
}
