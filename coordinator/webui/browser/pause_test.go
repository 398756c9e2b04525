package browser

import (
	"fmt"
	"net/url"
	"path/filepath"
	"testing"
)

// hostileJob has the special characters of HTML, URLs and shells.
const hostileJob = `a/<img/src=x/onerror=alert(1)>"'$(id)?state=ok#%2F&é`

// TestPauseAndResumeNeedPermissionAndAreAudited also checks that hostile job names are only ever text.
func TestPauseAndResumeNeedPermissionAndAreAudited(t *testing.T) {
	w := newUIHarness(t)
	admin, reader := filepath.Join(t.TempDir(), "admin"), filepath.Join(t.TempDir(), "reader")
	w.enableAuth(admin)
	conch := func(args ...string) func() error {
		return func() error { return w.runConch(append([]string{"--credential-file", admin}, args...)...) }
	}
	run := func(job, command string) func() error { return conch("once", job, "--every", "8760h", "--", command) }
	w.runSteps(
		conch("auth", "credential", "create", "bob", "--out", reader), conch("auth", "grant", "add", "reader", "bob", "--under", "a"),
		run(hostileJob, "true"), run("__proto__", "true"), run("constructor", "true"),
	)
	tab := w.openTab(1, "#/job/"+url.PathEscape(hostileJob), desktop)
	// pauseWithoutButton sends the dialog's requests, as happens if the permission is revoked while the dialog is open.
	// The reason has the maximum length.
	pauseWithoutButton := func(job string) func() error {
		return func() error {
			return tab.eval(fmt.Sprintf(`window.denial = ''; import('./page/pause.js')
				.then((m) => m.pauseQuestion({ job: { name: %q }, hours: 2 }, { picture: {} }).send('é'.repeat(128), 'bob'))
				.catch((e) => { window.denial = e.code + ': ' + e.message; })`, job))
		}
	}
	w.runSteps(
		logIn(tab, reader), waitForText(tab, "succeeded"), waitUntil(tab, "!document.querySelector('.summary button')"),
		pauseWithoutButton(hostileJob), waitUntil(tab, "denial.startsWith('PERMISSION_DENIED')"),
		pauseWithoutButton("constructor"), waitUntil(tab, "/Nothing was changed.*may not read/.test(denial)"),
		clickElement(tab, "#who button"), logIn(tab, admin),
	)
	w.runSteps(
		waitForText(tab, "Pause…"), clickElement(tab, ".summary button"), waitForText(tab, "Pause job "+hostileJob+"?"),
		pressKeys(tab, "Tab", "2", "Tab", "<", "b", ">"),
		waitForText(tab, `'a/<img/src=x/onerror=alert(1)>"'\''$(id)?state=ok#%2F&é' --for 2h`),
		clickElement(tab, "dialog .primary"), waitForText(tab, "paused until"), waitForText(tab, "by admin: <b>"),
		visitView(tab, "#/jobs"), waitForRows(tab, "a/<img.*,__proto__,constructor"),
		run("z", "true"), waitForRows(tab, "a/<img.*,__proto__,constructor,z"), // This update omits the unchanged rows.
		followLink(tab, hostileJob), waitForText(tab, "Resume…"), clickElement(tab, ".summary button"),
		clickElement(tab, "dialog .primary"), waitForText(tab, "Job resumed."), waitUntil(tab, "!document.querySelector('img')"),
		visitView(tab, "#/audit"), waitForText(tab, "<b> (for 2h)"), waitForText(tab, "resume"), waitForText(tab, "once/"+hostileJob),
		pauseWithoutButton("z"), visitView(tab, "#/job/z"), waitForText(tab, "by admin: éé"),
	)
}
