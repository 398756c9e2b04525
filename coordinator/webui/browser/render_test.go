package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/webui"
)

// rendererPrelude runs before each renderer test. In a list, every item has an input, text and a box that scrolls.
const rendererPrelude = `
	const { html, svg, keyed, nothing, render } = window.renderer;
	const root = document.createElement('div');
	document.body.replaceChildren(root);
	scrollTo(0, 0);
	const show = (value) => render(value, root);
	const find = (selector) => root.querySelector(selector);
	const item = (key) => keyed(key, html´<li id=${key}><input><b>item ${key}</b><div class="box"><div></div></div></li>´);
	const list = (keys) => show(html´<ul>${[...keys].map(item)}</ul>´);
	const order = () => [...root.querySelectorAll('li')].map((li) => li.id).join('');
	const permutations = (keys) => keys.length < 2 ? [keys] : [...keys].flatMap((k) => permutations(keys.replace(k, '')).map((rest) => k + rest));
`

// TestRendererCreatesAndUpdatesDOMFromTemplates runs render.js in an empty document that has the content security policy of the web UI.
// In the scripts, ´ stands for a backtick, which a Go raw string cannot contain.
func TestRendererCreatesAndUpdatesDOMFromTemplates(t *testing.T) {
	tab := openRenderer(t)
	for _, test := range []struct {
		name, script string
		want         any
	}{
		{"values", `
			show(html´<p>${0} ${[1, ["a", html´<i>b</i>´]]}${null}${undefined}${nothing}</p><p>${""}</p>´);
			return [root.innerHTML, find('p:empty') !== null];`,
			[]any{"<p>0 1a<i>b</i></p><p></p>", true}},
		{"attributes", `
			return [['x', true], [nothing, false], [undefined, nothing]].map(([text, on]) => {
				show(html´<input required title=${text} class="a ${text} b" ?hidden=${on} .checked=${on}>´);
				return root.innerHTML + find('input').checked;
			});`,
			[]string{
				`<input required="" title="x" class="a x b" hidden="">true`, `<input required="" class="a  b">false`,
				`<input required="" class="a  b" title="">false`,
			}},
		{"only the latest listener runs", `
			const calls = [];
			for (const n of [1, 2, 3]) show(html´<button @click=${() => calls.push(n)}></button>´);
			find('button').click();
			return calls;`,
			[]int{3}},
		{"svg", `
			show(html´<svg>${svg´<rect width=${7}></rect>´}</svg><p></p>´);
			return [find('rect').width.baseVal.value, find('p') instanceof HTMLParagraphElement];`,
			[]any{7, true}},
		{"a value changes its type", `
			return ['a', html´<i>b</i>´, html´<b>c</b>´, ['d', 'e'], nothing, 'f'].map((value) => {
				show(html´(${value})´);
				return root.innerHTML;
			});`,
			[]string{"(a)", "(<i>b</i>)", "(<b>c</b>)", "(de)", "()", "(f)"}},
		{"equal values leave the DOM alone", `
			list('abc');
			const observer = new MutationObserver(() => {});
			observer.observe(root, { subtree: true, childList: true, attributes: true, characterData: true });
			list('abc');
			return observer.takeRecords().length;`,
			0},
		{"focus, input and caret", `
			const form = (warn) => show(html´${warn ? html´<p>warning</p>´ : nothing}<input class=${warn}>´);
			form(false);
			const input = find('input');
			input.focus();
			input.value = 'typed';
			input.setSelectionRange(1, 3);
			form(true);
			return [document.activeElement === input, input.className, input.value, input.selectionStart, input.selectionEnd];`,
			[]any{true, "true", "typed", 1, 3}},
		{"selection in text that changes", `
			const line = (seconds) => show(html´<p>${"alpha for " + seconds + "s, then beta"}</p>´);
			return [[0, 5], [19, 23]].map(([from, to]) => {
				line(9);
				getSelection().setBaseAndExtent(find('p').firstChild, from, find('p').firstChild, to);
				line(10);
				return String(getSelection());
			});`,
			[]string{"alpha", "beta"}},
		{"scroll positions", `
			list('abcdefghijkl');
			find('#f .box').scrollTo(20, 30);
			scrollTo(0, 600);
			return ['abcdefghijklm', 'lkjihgfedcbam', 'ghijklabcdefm'].map((keys) => {
				list(keys);
				return [scrollY, find('#f .box').scrollLeft, find('#f .box').scrollTop];
			});`,
			[][]int{{600, 20, 30}, {600, 20, 30}, {600, 20, 30}}},
		{"every reorder keeps nodes and focus", `
			return permutations('abcde').filter((keys) => {
				list('abcdx');
				const kept = [...root.querySelectorAll('li:not(#x)')], input = find('#b input');
				let blurred = false;
				input.focus();
				input.onblur = () => { blurred = true; };
				list(keys);
				return order() !== keys || blurred || document.activeElement !== input || kept.some((li) => li !== find('#' + li.id));
			});`,
			[]string{}},
		{"every reorder keeps the selection", `
			return permutations('abcd').filter((keys) => {
				list('abcd');
				getSelection().setBaseAndExtent(find('#c b').firstChild, 2, find('#c b').lastChild, 1);
				list(keys);
				return String(getSelection()) !== 'em c';
			});`,
			[]string{}},
		{"duplicate keys", `
			return ['aab', 'baa', 'a', ''].map((keys) => { list(keys); return order(); });`,
			[]string{"aab", "baa", "a", ""}},
		{"hostile text", `
			return [
				'<img src=x onerror=alert(1)>', '"><script>alert(1)</script>', '" onfocus="alert(1)" autofocus x="', '</textarea></title><b>',
				'&lt;&#60;', '<!--', '⟦0⟧', '${alert(1)}',
			].filter((text) => {
				show(html´<p title=${text} class="a ${text}">${text}</p><textarea>${text}</textarea><svg><title>${[text]}</title></svg>´);
				const p = find('p');
				return root.querySelectorAll('*').length !== 4 || p.attributes.length !== 2 || p.title !== text || p.className !== 'a ' + text ||
					root.textContent !== text.repeat(3);
			});`,
			[]string{}},
		{"data cannot pose as a template", `
			show(JSON.parse(JSON.stringify(html´<img>´)));
			return root.innerHTML;`,
			"[object Object]"},
		{"invalid and unsafe templates are rejected", `
			return [
				() => html´<p>´, () => html´<p></b>´, () => html´a < b´, () => html´<${"p"}></p>´, () => html´<p ${"hidden"}></p>´,
				() => html´<p .innerHTML=${"x"}></p>´, () => html´<p onclick=${"x"}></p>´, () => html´<iframe srcdoc=${"x"}></iframe>´,
				() => html´<script>${"x"}</script>´, () => html´<style>${"x"}</style>´,
			].filter((template) => {
				try { template(); } catch (e) { return !(e instanceof SyntaxError); }
				return true;
			}).map(String);`,
			[]string{}},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := evalValue[any](tab, "(() => {"+strings.ReplaceAll(rendererPrelude+test.script, "´", "`")+"})()")
			if err != nil {
				t.Fatal(err)
			}
			if got, want := toJSON(t, got), toJSON(t, test.want); got != want {
				t.Errorf("the script returned %s, want %s", got, want)
			}
		})
	}
	if faults := tab.pageFaults(); len(faults) > 0 {
		t.Errorf("the browser reported the errors %q, want none", faults)
	}
}

// openRenderer opens an empty document and imports render.js as window.renderer.
func openRenderer(t *testing.T) *Tab {
	t.Helper()
	mux := http.NewServeMux()
	webui.New(webui.Config{}).Register(mux)
	index := httptest.NewRecorder()
	mux.ServeHTTP(index, httptest.NewRequest(http.MethodGet, "/", nil))
	mux.HandleFunc("GET /empty", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", index.Header().Get("Content-Security-Policy"))
		fmt.Fprint(w, `<!doctype html><link rel="stylesheet" href="empty.css">`)
	})
	mux.HandleFunc("GET /empty.css", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/css")
		fmt.Fprint(w, `.box { width: 200px; height: 200px; overflow: auto; } .box div { width: 500px; height: 500px; }`)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	tab, stop, err := openBrowserTab(newBrowser(t), server.URL+"/empty", desktop)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	if err := tab.eval("import('./page/render.js').then((m) => { window.renderer = m; })"); err != nil {
		t.Fatal(err)
	}
	if err := tab.waitUntil("window.renderer"); err != nil {
		t.Fatal(err)
	}
	return tab
}

func toJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
