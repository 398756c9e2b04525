package browser

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestIdentityRestrictedToPrefixSeesOnlyItsLocksAndJobs checks that an identity that is restricted to a path sees its own part
// in each view, and no counts of items that it may not see.
func TestIdentityRestrictedToPrefixSeesOnlyItsLocksAndJobs(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("host-a", "team-a/job")
	w.holdLock("host-b", "team-b/job")
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	admin, tenant := filepath.Join(t.TempDir(), "admin"), filepath.Join(t.TempDir(), "tenant")
	conch := func(args string) func() error {
		return func() error {
			cmd := exec.CommandContext(t.Context(), path,
				append([]string{"--endpoints", w.nodes.Nodes()[0].Endpoint}, strings.Fields(args)...)...)
			out, err := cmd.CombinedOutput()
			t.Logf("conch %s: %s", args, out)
			return err
		}
	}
	w.runSteps(
		conch("auth enable --now --out "+admin),
		conch("--credential-file "+admin+" auth credential create team-a/ann --out "+tenant),
		conch("--credential-file "+admin+" auth grant add client team-a/ --under team-a"),
		conch("--credential-file "+admin+" once team-b/nightly --every 24h -- true"),
		conch("--credential-file "+tenant+" once team-a/nightly --every 24h -- true"),
	)
	tab := w.openTab(0, "#/", desktop)
	login := func(file, who string) {
		t.Helper()
		token, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		w.runSteps(
			waitUntil(tab, "document.getElementById('token')"), func() error {
				return tab.eval("document.getElementById('token').focus()")
			},
			pressKeys(tab, append(strings.Split(strings.TrimSpace(string(token)), ""), "Enter")...), waitForText(tab, who+" Log out"),
		)
	}
	login(admin, "admin")
	// The next identity sees nothing of what the previous identity saw.
	w.runSteps(switchView(tab, "6"), waitForText(tab, "team-b/nightly"), clickElement(tab, "#who button"))
	login(tenant, "team-a/ann")
	for key, view := range map[string]string{
		"1": "Overview", "2": "Locks", "3": "Elections", "4": "Sessions", "5": "Cluster", "6": "Jobs",
	} {
		w.runSteps(pressKeys(tab, key), waitUntil(tab, "document.querySelector('main')?.innerText.startsWith('"+view+"')"))
		listed := key == "1" || key == "2"
		if listed { // rows come after the heading
			w.runSteps(waitForText(tab, "team-a/job"))
		}
		text, err := evalValue[string](tab, "document.querySelector('main').innerText")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(text, "team-a/job") != listed {
			t.Errorf("view %s %s team-a/job, want it listed in Overview and Locks only; its text is: %s",
				view, map[bool]string{true: "omits", false: "shows"}[listed], text)
		}
		for _, hidden := range []string{"team-b", "host-b", "Data size", "0 %", "Disk free", "Certificate"} {
			if strings.Contains(text, hidden) {
				t.Errorf("view %s shows %q, want it hidden from team-a/ann; its text is: %s", view, hidden, text)
			}
		}
	}
	w.runSteps(
		switchView(tab, "6"), waitForRows(tab, "team-a/nightly"),
		visitView(tab, "#/job/team-a%2Fnightly"), waitForText(tab, "succeeded"),
		visitView(tab, "#/job/team-b%2Fnightly"), waitForText(tab, "No job has this name."),
	)
}
