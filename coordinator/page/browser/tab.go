package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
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

	"github.com/conch-lock/conch/internal/testing/testenv"
)

// named are the keys that are no characters, with the number of each and what it types.
var named = map[string]struct {
	code int64
	text string
}{"Enter": {13, "\r"}, "Escape": {27, ""}, "Tab": {9, ""}}

// patience is how long a page may take to show what is waited for.
const patience = testenv.Timeout

// errNoBrowser: there is no Chromium on this machine.
var errNoBrowser = errors.New("no Chromium was found: install it (apt-get install chromium), or name it in CONCH_CHROMIUM")

// program finds Chromium.
func program() (string, error) {
	if path := os.Getenv("CONCH_CHROMIUM"); path != "" {
		return path, nil
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome", "chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errNoBrowser
}

// start starts a browser with an empty profile. The contexts of its tabs are made from the one returned.
func start(ctx context.Context) (context.Context, context.CancelFunc, error) {
	path, err := program()
	if err != nil {
		return nil, nil, err
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("hide-scrollbars", true))
	if os.Geteuid() == 0 { // as which Chromium does not start otherwise
		options = append(options, chromedp.NoSandbox)
	}
	ctx, stopProgram := chromedp.NewExecAllocator(ctx, options...)
	ctx, stop := chromedp.NewContext(ctx)
	if err := chromedp.Do(ctx); err != nil {
		stop()
		stopProgram()
		return nil, nil, fmt.Errorf("start %s: %w", path, err)
	}
	return ctx, func() {
		stop()
		stopProgram()
	}, nil
}

// Tab is a page in a browser.
type Tab struct {
	ctx context.Context

	mu     sync.Mutex
	asked  []string // the addresses of all requests
	faults []string // errors of scripts, what the content policy refused, and dialogs that scripts opened
}

// size is that of a window; a phone also has touch and four times as many dots.
type size struct {
	width, height int64
	phone         bool
}

var (
	desktop = size{1440, 900, false}
	phone   = size{390, 844, true}
)

// open opens an address in a tab of its own.
func open(browser context.Context, address string, s size) (*Tab, context.CancelFunc, error) {
	t := &Tab{}
	ctx, stop := chromedp.NewContext(browser, chromedp.WithListener(func(event any) {
		t.mu.Lock()
		defer t.mu.Unlock()
		switch e := event.(type) {
		case *network.EventRequestWillBeSent:
			t.asked = append(t.asked, e.Request.URL)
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
	err = t.run(chromedp.EmulateViewport(s.width, s.height, options...), chromedp.Navigate(address))
	return t, stop, err
}

func (t *Tab) run(actions ...chromedp.Action[chromedp.Void]) error {
	ctx, cancel := context.WithTimeout(t.ctx, patience)
	defer cancel()
	return chromedp.Do(ctx, actions...)
}

// requests are the addresses that the page has asked for.
func (t *Tab) requests() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]string(nil), t.asked...)
}

// wrong returns the faults of the page so far.
func (t *Tab) wrong() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]string(nil), t.faults...)
}

// value returns the value of an expression.
func value[T any](t *Tab, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(t.ctx, patience)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		err = fmt.Errorf("%.200s: %w", expression, err)
	}
	return v, err
}

// eval runs a script.
func (t *Tab) eval(script string) error {
	_, err := value[bool](t, "(() => {"+script+"; return true})()")
	return err
}

// until waits until an expression is true. The page may be another one meanwhile.
func (t *Tab) until(expression string) error {
	ctx, cancel := context.WithTimeout(t.ctx, patience)
	defer cancel()
	last := error(nil)
	for {
		fine := false
		fine, last = chromedp.Run(ctx, chromedp.Evaluate[bool]("!!("+expression+")"))
		if fine {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			// Read the visible text.
			text, _ := value[string](t,
				"location.href + \"\\n\" + document.activeElement?.outerHTML.slice(0, 300) + \"\\n\" + document.body.innerText")
			return fmt.Errorf("waited in vain for %s (%w); the page says:\n%.3000s", expression, errors.Join(ctx.Err(), last), text)
		}
	}
}

// sees waits until the page shows a text.
func (t *Tab) sees(text string) error {
	return t.until(fmt.Sprintf("document.body.innerText.replace(/\\s+/g, ' ').includes(%q)", text))
}

// press presses keys one after the other: characters, or names such as Enter. What a key types goes with the press, so
// that a page which handles the press can prevent it.
func (t *Tab) press(keys ...string) error {
	for _, key := range keys {
		p := input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: key, Text: key}
		if k, ok := named[key]; ok {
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

// dark switches to the dark colours or back.
func (t *Tab) dark(on bool) error {
	scheme := "light"
	if on {
		scheme = "dark"
	}
	_, err := chromedp.Call(t.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
	return err
}

// do runs steps until one fails.
func do(steps ...func() error) error {
	for i, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}
