package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

// specialKeys maps the name of each key that is not a character to its key code and the text that it types.
var specialKeys = map[string]struct {
	code int64
	text string
}{"Enter": {13, "\r"}, "Escape": {27, ""}, "Tab": {9, ""}}

// stepTimeout limits each action and each wait for a condition.
const stepTimeout = testenv.Timeout

// startBrowser starts a browser with an empty profile. Derive the contexts of its tabs from the returned context.
func startBrowser(ctx context.Context) (context.Context, context.CancelFunc, error) {
	path, err := programs.Find("chromium")
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp("", "chromium-") // Chromium is killed at the end, and cannot remove its own files.
	if err != nil {
		return nil, nil, err
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.StartTimeout(testenv.Timeout),
		chromedp.Env("TMPDIR="+dir), chromedp.UserDataDir(filepath.Join(dir, "profile")),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("hide-scrollbars", true))
	if os.Geteuid() == 0 { // Chromium refuses to run its sandbox as root.
		options = append(options, chromedp.NoSandbox)
	}
	ctx, stopProgram := chromedp.NewExecAllocator(ctx, options...)
	ctx, stopTab := chromedp.NewContext(ctx)
	stop := func() {
		stopTab()
		stopProgram()
		removeProfile(dir)
	}
	if err := chromedp.Do(ctx); err != nil {
		stop()
		return nil, nil, fmt.Errorf("start %s: %w", path, err)
	}
	return ctx, stop, nil
}

// removeProfile removes the directory of a browser that has exited. The browser's child processes may write for a moment longer.
func removeProfile(dir string) {
	for deadline := time.Now().Add(stepTimeout); time.Now().Before(deadline); {
		err := os.RemoveAll(dir)
		time.Sleep(100 * time.Millisecond)
		if _, statErr := os.Stat(dir); err == nil && statErr != nil {
			return
		}
	}
}

// Tab is a page in a browser.
type Tab struct {
	ctx context.Context

	mu            sync.Mutex
	requestedURLs []string // the addresses of all requests
	faults        []string // errors of scripts, what the content policy refused, and dialogs that scripts opened
	// loadAborted is set if Chromium has aborted the load of the page. Chromium does so whenever a network interface of the
	// machine changes, and other tests add and remove interfaces.
	loadAborted bool
}

// windowSize is the size of a browser window. A phone also has a touch screen and twice the resolution.
type windowSize struct {
	width, height int64
	phone         bool
}

var (
	desktop = windowSize{1440, 900, false}
	phone   = windowSize{390, 844, true}
)

// openBrowserTab opens an address in a tab of its own.
func openBrowserTab(browser context.Context, address string, s windowSize) (*Tab, context.CancelFunc, error) {
	t := &Tab{}
	ctx, stop := chromedp.NewContext(browser, chromedp.WithListener(func(event any) {
		t.mu.Lock()
		defer t.mu.Unlock()
		switch e := event.(type) {
		case *network.EventRequestWillBeSent:
			t.requestedURLs = append(t.requestedURLs, e.Request.URL)
		case *network.EventLoadingFailed:
			if e.ErrorText == "net::ERR_NETWORK_CHANGED" && e.Type != network.ResourceTypeFetch {
				t.loadAborted = true
			}
		case *runtime.EventExceptionThrown:
			text := e.ExceptionDetails.Text
			if e.ExceptionDetails.Exception != nil {
				text += " " + e.ExceptionDetails.Exception.Description
			}
			t.faults = append(t.faults, text)
		case *log.EventEntryAdded:
			if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
				t.faults = append(t.faults, e.Entry.Text)
			}
		case *cdppage.EventJavascriptDialogOpening:
			t.faults = append(t.faults, "a dialog: "+e.Message)
		}
	}))
	t.ctx = ctx
	options := []chromedp.EmulateViewportOption{}
	if s.phone {
		options = append(options, chromedp.EmulateScale(2), chromedp.EmulateMobile, chromedp.EmulateTouch)
	}
	_, err := chromedp.Call(ctx, network.Enable, network.EnableParams{})
	if err == nil {
		_, err = chromedp.Call(ctx, log.Enable, cdp.Empty{})
	}
	if err != nil {
		return t, stop, err
	}
	err = t.runActions(chromedp.EmulateViewport(s.width, s.height, options...), chromedp.Navigate(address))
	return t, stop, err
}

func (t *Tab) runActions(actions ...chromedp.Action[chromedp.Void]) error {
	ctx, cancel := context.WithTimeout(t.ctx, stepTimeout)
	defer cancel()
	return chromedp.Do(ctx, actions...)
}

// requestURLs returns the URLs that the page has requested.
func (t *Tab) requestURLs() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]string(nil), t.requestedURLs...)
}

// pageFaults returns the faults of the page so far.
func (t *Tab) pageFaults() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]string(nil), t.faults...)
}

// evalValue returns the value of an expression.
func evalValue[T any](t *Tab, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(t.ctx, stepTimeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		err = fmt.Errorf("%.200s: %w", expression, err)
	}
	return v, err
}

// eval runs a script.
func (t *Tab) eval(script string) error {
	_, err := evalValue[bool](t, "(() => {"+script+"; return true})()")
	return err
}

// waitUntil waits until an expression is true. The tab may navigate to another page meanwhile.
func (t *Tab) waitUntil(expression string) error {
	ctx, cancel := context.WithTimeout(t.ctx, stepTimeout)
	defer cancel()
	last := error(nil)
	for {
		fine := false
		fine, last = chromedp.Run(ctx, chromedp.Evaluate[bool]("!!("+expression+")"))
		if fine {
			return nil
		}
		t.reloadIfAborted(ctx)
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			text, _ := evalValue[string](t,
				"location.href + \"\\n\" + document.activeElement?.outerHTML.slice(0, 300) + \"\\n\" + document.body.innerText")
			return fmt.Errorf("waited in vain for %s (%w); the page says:\n%.3000s", expression, errors.Join(ctx.Err(), last), text)
		}
	}
}

// reloadIfAborted loads the page again if a change of the machine's network has aborted the load.
func (t *Tab) reloadIfAborted(ctx context.Context) {
	t.mu.Lock()
	aborted := t.loadAborted
	t.loadAborted = false
	t.mu.Unlock()
	if aborted {
		_, _ = chromedp.Call(ctx, cdppage.Reload, cdppage.ReloadParams{}) // After a failure, the caller's wait times out.
	}
}

// waitForText waits until the page shows a text.
func (t *Tab) waitForText(text string) error {
	return t.waitUntil(fmt.Sprintf("document.body.innerText.replace(/\\s+/g, ' ').includes(%q)", text))
}

// pressKeys presses keys one after the other: characters, or names such as Enter. What a key types goes with the press, so
// that a page which handles the press can prevent it.
func (t *Tab) pressKeys(keys ...string) error {
	for _, key := range keys {
		p := input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: key, Text: key}
		if k, ok := specialKeys[key]; ok {
			p.WindowsVirtualKeyCode, p.Text = k.code, k.text
		}
		if _, err := chromedp.Call(t.ctx, input.DispatchKeyEvent, p); err != nil {
			return fmt.Errorf("press %q: %w", key, err)
		}
		p.Type, p.Text = input.DispatchKeyEventTypeKeyUp, ""
		if _, err := chromedp.Call(t.ctx, input.DispatchKeyEvent, p); err != nil {
			return fmt.Errorf("let go %q: %w", key, err)
		}
	}
	return nil
}

// setDarkMode sets the preferred color scheme to dark or light.
func (t *Tab) setDarkMode(on bool) error {
	scheme := "light"
	if on {
		scheme = "dark"
	}
	_, err := chromedp.Call(t.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
	return err
}

// runInOrder runs steps until one fails.
func runInOrder(steps ...func() error) error {
	for i, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}
