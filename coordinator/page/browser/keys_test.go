package browser

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/poll"
	"github.com/conch-lock/conch/internal/testing/tier"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sdk"
)

const markup = `<img src=x onerror=alert(1)>`

// put writes keys and values, which alternate.
func (w *world) put(pairs ...string) {
	w.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if _, err := w.client.Put(w.t.Context(), pair[0], []byte(pair[1])); err != nil {
			w.t.Fatal(err)
		}
	}
}

// putNumbered writes n keys, whose names are format with the numbers from 0 on.
func (w *world) putNumbered(format string, n int) {
	w.t.Helper()
	for first := 0; first < n; first += 125 {
		var txn sdk.Txn
		for i := first; i < min(first+125, n); i++ {
			txn.Then = append(txn.Then, sdk.PutOp(fmt.Sprintf(format, i), fmt.Appendf(nil, "value %d", i)))
		}
		if _, err := w.client.Txn(w.t.Context(), txn); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *world) deleteKey(key string) {
	w.t.Helper()
	if _, err := w.client.Delete(w.t.Context(), sdk.One(key)); err != nil {
		w.t.Fatal(err)
	}
}

func visit(t *Tab, hash string) func() error {
	return func() error { return t.eval(fmt.Sprintf("location.hash = %q", hash)) }
}

// typeLine types a text and presses Enter.
func typeLine(t *Tab, text string) func() error {
	return press(t, append(strings.Split(text, ""), "Enter")...)
}

// lists waits until the first column of the table, joined by commas, matches a regular expression.
func lists(t *Tab, pattern string) func() error {
	return until(t, fmt.Sprintf("new RegExp(%q).test([...document.querySelectorAll('main td:first-child')].map((c) => c.innerText).join())", "^"+pattern+"$"))
}

// follow activates the link with a text by keyboard.
func follow(t *Tab, text string) func() error {
	link := fmt.Sprintf("[...document.querySelectorAll('main a')].find((a) => a.innerText === %q)", text)
	return func() error { return do(until(t, link+"?.focus() ?? "+link), press(t, "Enter")) }
}

func logIn(t *Tab, tokenFile string) func() error {
	return func() error {
		token, err := os.ReadFile(tokenFile)
		if err != nil {
			return err
		}
		field := "document.getElementById('token')"
		return do(until(t, field), func() error {
			return t.eval(fmt.Sprintf("%s.value = %q; %[1]s.focus()", field, strings.TrimSpace(string(token))))
		}, press(t, "Enter"), sees(t, "Log out"))
	}
}

// TestKeysAndAudit uses the key browser and the audit log by keyboard, first without authentication and then as three identities.
func TestKeysAndAudit(t *testing.T) {
	w := newWorld(t)
	w.putNumbered("many/%03d", 205)
	w.put("team-a/limit", "first", "team-a/limit", "second", "team-b/secret", "hidden", "shared", "for all", "shared2", "hidden",
		"odd/"+markup, markup+"\n\u202eend", "odd/\xff\x00", "\x00\x01binary")
	w.deleteKey("team-a/limit")
	w.put("team-a/limit", "third")
	lock := w.hold("host-a", "db/primary")
	tab := w.open(0, "", desktop)
	w.must(sees(tab, "Raft leader"))
	if i := slices.IndexFunc(tab.requests(), func(address string) bool { return strings.HasSuffix(address, "/keylist.js") }); i >= 0 {
		t.Error("the overview loads the key browser")
	}
	w.must( // folders and pages
		press(tab, "7"), lists(tab, "many/,odd/,shared,shared2,team-a/,team-b/"), sees(tab, "for all"),
		press(tab, "j", "Enter"), lists(tab, "000,.*,099"), follow(tab, "Next"), lists(tab, "100,.*,199"), follow(tab, "Next"), lists(tab, "200,.*,204"),
		follow(tab, "Previous"), lists(tab, "100,.*,199"), press(tab, "Escape"), lists(tab, "many/,.*"),
		press(tab, "/"), typeLine(tab, "many/20"), lists(tab, "200,.*,204"), press(tab, "Escape"), lists(tab, "200,.*|000,.*"),
	)
	onKeyPage := sees(tab, "Version 1,") // The list shows the values too, and Escape on the list would leave the folder.
	w.must(                              // markup and binary data
		visit(tab, "#/keys?prefix=odd/"), follow(tab, markup), onKeyPage, sees(tab, markup+` \u202eend`), press(tab, "Escape"),
		follow(tab, `\xff\x00`), onKeyPage, sees(tab, "00 01 62 69 6e 61 72 79"),
	)
	// A redraw right after going back must not take the focus from a link that the user has already chosen.
	const chooseAndRedraw = `addEventListener('hashchange', () => {
		window.chosen = document.querySelector('main a');
		window.chosen.focus();
		dispatchEvent(new Event('redraw'));
		window.keptFocus = document.activeElement === window.chosen;
	}, { once: true })`
	w.must(func() error { return tab.eval(chooseAndRedraw) }, press(tab, "Escape"), until(tab, "window.keptFocus"))
	w.must( // history
		visit(tab, "#/key/"+url.PathEscape("team-a/limit")), sees(tab, "deleted"), until(tab, "document.querySelector('.value')?.innerText.trim() === 'third'"),
		press(tab, "j", "j", "Enter"), sees(tab, "Showing the key as of revision"), until(tab, "document.querySelector('.value')?.innerText.trim() === 'second'"),
		follow(tab, "Show the current value"), sees(tab, "Version 1,"),
	)
	w.deleteKey("team-a/limit")
	w.must(sees(tab, "The key does not exist."), sees(tab, "third"))
	w.put("team-a/limit", "fourth")

	dir := t.TempDir()
	admin, tenant, keysOnly := filepath.Join(dir, "admin"), filepath.Join(dir, "tenant"), filepath.Join(dir, "keys")
	w.enableRights(admin)
	asAdmin := func(args ...string) func() error {
		return func() error { return w.conch(append([]string{"--credential-file", admin}, args...)...) }
	}
	w.must(
		asAdmin("locks", "break", "db/primary", "--token", fmt.Sprint(lock.Token()), "--reason", markup),
		asAdmin("locks", "resize", "render", "3"), asAdmin("locks", "resize", "render", "--forget"),
		asAdmin("auth", "credential", "create", "team-a/ann", "--out", tenant), asAdmin("auth", "grant", "add", "client", "team-a/", "--under", "team-a"),
		asAdmin("once", "team-a/nightly", "--every", "24h", "--", "true"),
		asAdmin("auth", "role", "set", "config", "read keys exactly shared", "read keys under many"),
		asAdmin("auth", "credential", "create", "app", "--out", keysOnly), asAdmin("auth", "grant", "add", "config", "app"),
	)
	w.must( // the audit log and its filters
		visit(tab, "#/audit"), logIn(tab, admin), lists(tab, "set identities,.*,break locks,.*"), sees(tab, "capacity 3"), sees(tab, "forgotten"),
		press(tab, "/"), typeLine(tab, "db/"), lists(tab, "break locks"), sees(tab, markup),
		press(tab, "Tab"), typeLine(tab, "team-a/"), sees(tab, "No events match"),
		visit(tab, "#/audit?identity=admin&name=db/primary&since=1h"), lists(tab, "break locks"),
		follow(tab, "db/primary"), sees(tab, "Broken by admin as "),
		visit(tab, "#/audit?since=2999-01-01"), sees(tab, "No events match"), visit(tab, "#/audit?since=soon"), sees(tab, "must be a duration"),
	)
	w.must( // an identity that is restricted to a prefix
		click(tab, "#who button"), visit(tab, "#/keys"), logIn(tab, tenant), lists(tab, "once/,team-a/"),
		visit(tab, "#/keys?prefix=team-b/"), sees(tab, "No keys have this prefix"),
		visit(tab, "#/key/team-a/limit"), sees(tab, "fourth"), visit(tab, "#/key/team-b/secret"), sees(tab, "may not read keys exactly team-b/secret"),
		visit(tab, "#/audit"), sees(tab, "Permission denied team-a/ann may not observe identities"),
	)
	w.must( // an identity without permissions on locks, which then loses its permissions
		click(tab, "#who button"), visit(tab, "#/keys"), logIn(tab, keysOnly), lists(tab, "many/,shared"),
		follow(tab, "shared"), sees(tab, "Version 1,"), asAdmin("auth", "grant", "rm", "config", "app"), sees(tab, "Permission denied"),
	)
}

// evalModule imports a script of the web UI as m, and returns the JSON of an expression, which may use await.
func evalModule(t *testing.T, tab *Tab, file, expression string) string {
	t.Helper()
	script := fmt.Sprintf("window.result = ''; import('/page/%s').then(async (m) => JSON.stringify(%s)).catch(String).then((r) => { window.result = r; })", file, expression)
	if err := do(func() error { return tab.eval(script) }, until(tab, "window.result")); err != nil {
		t.Fatal(err)
	}
	result, err := value[string](tab, "window.result")
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// TestKeyAndAuditScripts checks the escaping of keys, the parsing of rules and the paging of the audit log, without a cluster.
func TestKeyAndAuditScripts(t *testing.T) {
	tab := openRenderer(t)
	names := []string{"a", "a b", " a", `"a" to "b"`, `a\n`, `\xff`, "\xff", "é\xff", "\x00", "a\nb", "\ufeffa", "\u202e\\", "日本", "👩‍💻", "\U000e0001", "\xed\xa0\x80"}
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	for _, name := range names {
		if got := evalModule(t, tab, "bytes.js", fmt.Sprintf("btoa(m.unescapeKey(m.escapeKey(atob(%q))))", encode(name))); got != `"`+encode(name)+`"` {
			t.Errorf("the key %q comes back as %s in base64", name, got)
		}
		var rules, want []string
		for _, r := range []rights.Range{rights.Everything, rights.Exactly(name), rights.Under(name), {From: name}, {From: name, To: name + "z"}} {
			rules = append(rules, rights.Rule{Kind: rights.Keys, Verbs: rights.Read | rights.Write, Names: r}.String())
			want = append(want, encode(r.From), encode(r.To))
		}
		rulesJSON, _ := json.Marshal(rules) // strings always marshal
		wantJSON, _ := json.Marshal(want)
		got := evalModule(t, tab, "keyranges.js", fmt.Sprintf("%s.flatMap((rule) => m.rangesOfRules([rule])).flatMap((r) => [btoa(r.from), btoa(r.to)])", rulesJSON))
		if got != string(wantJSON) {
			t.Errorf("%q: got %s, want %s", rules, got, wantJSON)
		}
	}
	// Each log is a number of events and their revisions: empty, at page boundaries, in one revision, and with the jump of a restore.
	for _, log := range []struct {
		events    int
		revision  string
		maxProbes int
	}{
		{0, "i", 1}, {100, "i", 1}, {101, "i", 1}, {301, "i", 10}, {3000, "7 * i", 15}, {3000, "5", 10}, {3000, "Math.floor(i / 450)", 10},
		{3000, "i < 2950 ? i : 2 ** 50 + i", 60},
	} {
		got := evalModule(t, tab, "auditpages.js", fmt.Sprintf(`await (async () => {
			const log = Array.from({ length: %d }, (_, i) => ({ number: String(i + 1), revision: String(1 + (%s)) })), seen = [];
			let reads = 0;
			const read = async ({ fromRevision = 0, after, limit }) => {
				const rest = log.filter((e) => (after ? Number(e.number) > after : Number(e.revision) >= Number(fromRevision))), events = rest.slice(0, limit);
				if (++reads > %d) throw new Error('too many reads for one page');
				return { events, more: rest.length > limit, next: Number(events.at(-1)?.number), revision: log.at(-1)?.revision ?? '1' };
			};
			for (let more = true; more; reads = 0) {
				const page = await m.readPageBefore(read, seen.at(-1));
				seen.push(...page.slice(0, m.pageRows));
				more = page.length > m.pageRows;
			}
			return JSON.stringify(seen.reverse()) === JSON.stringify(log);
		})()`, log.events, log.revision, log.maxProbes))
		if got != "true" {
			t.Errorf("paging through %d events at the revisions %s: %s", log.events, log.revision, got)
		}
	}
}

// TestManyKeys pages through large data while the leader is killed, and checks that a second cell shows its own data.
func TestManyKeys(t *testing.T) {
	tier.Require(t, tier.Full, "writes 100,000 keys")
	w := newWorld(t)
	w.putNumbered("big/%06d", 100_000)
	w.put("large/binary", strings.Repeat("\x00\xfe", 750_000), "large/lines", strings.Repeat("\n", 1_500_000), "large/text", strings.Repeat("é", 750_000),
		"long/"+strings.Repeat("k", 4091), "longest key")
	for i := range 350 {
		w.put("counter", fmt.Sprint("count ", i), "tmp/x", "")
		if _, err := w.client.Delete(t.Context(), sdk.Prefix("tmp/")); err != nil { // an audited action
			t.Fatal(err)
		}
	}
	status, err := w.client.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	nodes := w.nodes.Nodes()
	leader := slices.IndexFunc(nodes, func(n *cluster.Node) bool { return n.Name == status.Leader })
	tab := w.open((leader+1)%len(nodes), "#/keys", phone)
	w.must(
		lists(tab, "big/,counter,large/,long/"), follow(tab, "big/"), lists(tab, "000000,.*,000099"),
		nodes[leader].Kill, follow(tab, "Next"), lists(tab, "000100,.*,000199"),
		visit(tab, "#/keys?prefix=big/0999"), lists(tab, "099900,.*,099999"),
		visit(tab, "#/keys?prefix=long/"), sees(tab, "longest key"), click(tab, "main td a"), sees(tab, "Version 1,"),
		visit(tab, "#/keys?prefix=large/"), sees(tab, "not loaded"), follow(tab, "text"), sees(tab, "1.4 MiB; showing the first 64 KiB"),
		visit(tab, "#/key/large/binary"), sees(tab, "binary; showing the first 4 KiB"), visit(tab, "#/key/large/lines"), sees(tab, "the first 2 000 lines"),
		visit(tab, "#/key/counter"), sees(tab, "1 to 50 of 350"), follow(tab, "Older"), sees(tab, "51 to 100 of 350"), sees(tab, "count 299"),
		visit(tab, "#/audit?name=tmp/"), lists(tab, "(delete keys,?){100}"),
	)
	for range 3 {
		before, err := value[string](tab, "document.querySelector('main tbody').textContent")
		if err != nil {
			t.Fatal(err)
		}
		w.must(follow(tab, "Older"), until(tab, fmt.Sprintf("(document.querySelector('main tbody')?.textContent ?? %q) !== %[1]q", before)))
	}
	w.must(lists(tab, "(delete keys,?){50}"), nodes[leader].Start)

	poll.Eventually(t, "a second cell", func() bool { return w.conch("cells", "create", "billing", "--timeout", "1m") == nil })
	w.must(func() error { return w.conch("--cell", "billing", "kv", "put", "counter", "of billing") })
	tab = w.open(0, "cells/billing/#/keys", desktop)
	w.must(lists(tab, "counter"), follow(tab, "counter"), sees(tab, "Version 1,"), sees(tab, "of billing"), visit(tab, "#/audit?name=tmp/"), sees(tab, "No events match"))
}
