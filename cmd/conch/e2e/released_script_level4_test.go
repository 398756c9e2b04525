package e2e

import (
	"cmp"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// since4 uses what version 1.0.0 added.
func (u *user) since4() {
	u.lockAlternatives()
	u.waitingHolder()
	u.level4Routes()

	u.does("once ls")
	u.does("once ls nothing")
	u.does("once run job --", "true")
	u.does("once run job -- sh -c", "exit 4")
	u.does("once run unknown --", "true")
	u.does("once ls j")
	u.does("status --check")

	u.does("auth quota set team-b/ --each --sessions 5 --locks 4")
	u.does("auth quota ls")
	u.tidies("quotas", "team-b/")
	u.does("auth grant add reader contractor --lifetime 1h")
	u.does("auth grant ls")
	u.does("auth issuer add sso --url https://sso.example --client-id conch")
	u.does("auth issuer ls")
	u.does("auth whoami")
	u.does("audit --identity ann --since 1h")

	u.cells()
}

func (u *user) lockAlternatives() {
	first := u.holds("lock gpu/1 --or gpu/2")
	second := u.holds("lock gpu/1 --or gpu/2")
	u.does("lock gpu/1 --or gpu/2 --try -- true")
	u.does("lock gpu/1 --or gpu/2 --and other -- true")
	third := u.starts(u.program, "lock gpu/1 --or gpu/2 --", sleeper...)
	u.until("locks show gpu/2", func(lock map[string]any) bool { return lock["waiter_count"] == 1.0 })
	u.does("locks ls gpu/ --sort waiting")
	u.does("locks ls gpu/ --host nowhere")
	u.ends(second, syscall.SIGTERM)
	u.runs(third)
	u.ends(third, syscall.SIGTERM)
	u.ends(first, syscall.SIGTERM)
}

// waitingHolder shows a lock whose holder waits for one of two other locks.
func (u *user) waitingHolder() {
	u.t.Helper()
	ctx := within(u.t, time.Minute)
	holder := u.holds("lock inner/a --and inner/b")
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{u.endpoint}})
	must(u.t, err)
	defer client.Close()
	session, err := client.NewSession(ctx, sdk.WithTTL(time.Minute))
	must(u.t, err)
	outer, err := session.Lock(ctx, "outer")
	must(u.t, err)
	granted := make(chan error, 1)
	go func() {
		_, err := session.Lock(ctx, "inner/a", sdk.Or("inner/b"), sdk.Under(outer.Token()))
		granted <- err
	}()
	u.until("locks show inner/a", func(lock map[string]any) bool { return lock["waiter_count"] == 1.0 })
	u.does("locks show outer")
	u.ends(holder, syscall.SIGTERM)
	must(u.t, <-granted)
	must(u.t, session.Close(ctx))
}

// level4Routes uses any-of claims, deadlock detection and lock values as an HTTP client does.
func (u *user) level4Routes() {
	session := u.posts("OpenSession", `{"nonce": "bGV2ZWwgZm91ciBub25jZQ==", "ttl_ms": 60000}`)["session"]
	token := u.posts("Acquire", `{"session": %q, "sequence": 1, "items": [{"name": "v/1"}, {"name": "v/2"}], "any": true}`, session)["token"]
	cycle := u.posts("Acquire", `{"session": %q, "sequence": 2, "items": [{"name": "v/1"}], "under": [%q]}`, session, token)
	if cycle["code"] != "DEADLOCK" {
		u.t.Fatalf("a claim for the caller's own lock got %v, want DEADLOCK", cycle)
	}
	u.posts("Proclaim", `{"session": %q, "sequence": 3, "name": "v/1", "token": %q, "value": "Yg==", "lock": true}`, session, token)
	u.posts("Release", `{"session": %q, "sequence": 4, "name": "v/1", "token": %q}`, session, token)
	u.ends(u.holds("lock v/1"), syscall.SIGTERM) // its command is given the value
	u.does("locks history v/1")
	u.posts("CloseSession", `{"session": %q}`, session)
}

func (u *user) cells() {
	dir := u.t.TempDir()
	listed := func() {
		u.t.Helper()
		u.untilAll("cells ls", func(cell map[string]any) bool {
			return cell["settled"] == true && cell["leader"] == "n1" && cell["admin_pending"] == nil
		})
	}
	u.does("cells create billing --quota 64MiB")
	u.does("cells create billing")
	u.does("cells create Billing")
	u.does("--cell billing kv put rate 19")
	u.does("--cell nowhere kv get rate")
	held := u.holds("--cell billing lock invoices")
	listed()
	u.does("cells delete billing")
	u.ends(held, syscall.SIGTERM)
	u.does("cells move billing --on n1")
	u.does("cells move billing n1 n9")
	u.does("members drain n1")
	u.does("cells move billing --follow")
	u.does("cells admin billing --out", filepath.Join(dir, "token"))
	backup := filepath.Join(dir, "backup")
	u.does("--cell billing snapshot save", backup)
	program := u.program
	u.program = cmp.Or(u.backupReader, program)
	u.does("cells create copy --quota 64MiB --from", backup)
	u.program = program
	u.does("--cell copy kv get rate")
	listed()
	u.does("cells delete copy")
	u.does("cells delete nowhere")
}
