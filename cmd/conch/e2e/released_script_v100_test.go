package e2e

import (
	"path/filepath"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// useVersion100Features uses what version 1.0.0 added.
func (u *scriptUser) useVersion100Features() {
	u.lockAlternatives()
	u.waitingHolder()
	u.useVersion100Routes()

	u.runCommand("jobs ls")
	u.runCommand("jobs ls nothing")
	u.runCommand("once run job --", "true")
	u.runCommand("once run job -- sh -c", "exit 4")
	u.runCommand("once run unknown --", "true")
	u.runCommand("jobs ls j")
	u.runCommand("status --check")

	u.runCommand("auth quota set team-b/ --each --sessions 5 --locks 4")
	u.runCommand("auth quota ls")
	u.normalizeList("quotas", "team-b/")
	u.runCommand("auth grant add reader contractor --lifetime 1h")
	u.runCommand("auth grant ls")
	u.runCommand("auth issuer add sso --url https://sso.example --client-id conch")
	u.runCommand("auth issuer ls")
	u.runCommand("auth whoami")
	u.runCommand("audit --identity ann --since 1h")

	u.useCells()
}

func (u *scriptUser) lockAlternatives() {
	first := u.startHolder("lock gpu/1 --or gpu/2")
	second := u.startHolder("lock gpu/1 --or gpu/2")
	u.runCommand("lock gpu/1 --or gpu/2 --try -- true")
	u.runCommand("lock gpu/1 --or gpu/2 --and other -- true")
	third := u.startProcess(u.program, "lock gpu/1 --or gpu/2 --", sleeperCommand...)
	u.runUntil("locks show gpu/2", func(lock map[string]any) bool { return lock["waiter_count"] == 1.0 })
	u.runCommand("locks ls gpu/ --sort waiting")
	u.runCommand("locks ls gpu/ --host nowhere")
	u.stopProcess(second, syscall.SIGTERM)
	u.waitForCommand(third)
	u.stopProcess(third, syscall.SIGTERM)
	u.stopProcess(first, syscall.SIGTERM)
}

// waitingHolder shows a lock whose holder waits for one of two other locks.
func (u *scriptUser) waitingHolder() {
	u.t.Helper()
	ctx := timeoutContext(u.t, time.Minute)
	holder := u.startHolder("lock inner/a --and inner/b")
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
	u.runUntil("locks show inner/a", func(lock map[string]any) bool { return lock["waiter_count"] == 1.0 })
	u.runCommand("locks show outer")
	u.stopProcess(holder, syscall.SIGTERM)
	must(u.t, <-granted)
	must(u.t, session.Close(ctx))
}

// useVersion100Routes uses any-of claims, deadlock detection and lock values as an HTTP client does.
func (u *scriptUser) useVersion100Routes() {
	session := u.postJSON("OpenSession", `{"nonce": "bGV2ZWwgZm91ciBub25jZQ==", "ttl_ms": 60000}`)["session"]
	token := u.postJSON("Acquire", `{"session": %q, "sequence": 1, "items": [{"name": "v/1"}, {"name": "v/2"}], "any": true}`,
		session)["token"]
	cycle := u.postJSON("Acquire", `{"session": %q, "sequence": 2, "items": [{"name": "v/1"}], "under": [%q]}`, session, token)
	if cycle["code"] != "DEADLOCK" {
		u.t.Fatalf("a request for a lock that the caller already holds returned %v, want the code DEADLOCK", cycle)
	}
	u.postJSON("Proclaim", `{"session": %q, "sequence": 3, "name": "v/1", "token": %q, "value": "Yg==", "lock": true}`, session, token)
	u.postJSON("Release", `{"session": %q, "sequence": 4, "name": "v/1", "token": %q}`, session, token)
	u.stopProcess(u.startHolder("lock v/1"), syscall.SIGTERM) // The command receives the lock's value.
	u.runCommand("locks history v/1")
	u.postJSON("CloseSession", `{"session": %q}`, session)
}

func (u *scriptUser) useCells() {
	dir := u.t.TempDir()
	listed := func() {
		u.t.Helper()
		u.runUntilAll("cells ls", func(cell map[string]any) bool {
			return cell["settled"] == true && cell["leader"] == "n1" && cell["admin_pending"] == nil
		})
	}
	u.runCommand("cells create billing --quota 64MiB")
	u.runCommand("cells create billing")
	u.runCommand("cells create Billing")
	u.runCommand("--cell billing kv put rate 19")
	u.runCommand("--cell nowhere kv get rate")
	held := u.startHolder("--cell billing lock invoices")
	listed()
	u.runCommand("cells delete billing")
	u.stopProcess(held, syscall.SIGTERM)
	u.runCommand("cells move billing --on n1")
	u.runCommand("cells move billing n1 n9")
	u.runCommand("members drain n1")
	u.runCommand("cells move billing --follow")
	u.runCommand("cells admin billing --out", filepath.Join(dir, "token"))
	backup := filepath.Join(dir, "backup")
	u.runCommand("--cell billing snapshot save", backup)
	u.runCommand("cells create copy --quota 64MiB --from", backup)
	u.runCommand("--cell copy kv get rate")
	listed()
	u.runCommand("cells delete copy")
	u.runCommand("cells delete nowhere")
}
