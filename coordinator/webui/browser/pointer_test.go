package browser

import (
	"fmt"
	"strings"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// The steps in this file send the browser the events of a real pointer and keyboard.

// element returns the expression for the first visible element that matches a selector and contains a text.
func element(selector, text string) string {
	return fmt.Sprintf("[...document.querySelectorAll(%q)].find((e) => e.checkVisibility() && e.innerText.includes(%q))", selector, text)
}

// movePointer moves the pointer onto an element, which may still be moving, and returns the pointer's position.
func movePointer(t *Tab, target string) (x, y float64, err error) {
	const centre = `((e) => {
		e?.scrollIntoView({ block: 'nearest' });
		const r = e?.getClientRects()[0];
		return r ? [r.x + r.width / 2, r.y + r.height / 2] : [0, 0];
	})(%s)`
	for deadline := time.Now().Add(stepTimeout); time.Now().Before(deadline); {
		if err := t.waitUntil(target); err != nil {
			return 0, 0, err
		}
		at, err := evalValue[[2]float64](t, fmt.Sprintf(centre, target))
		if err != nil {
			return 0, 0, err
		}
		move := input.DispatchMouseEventParams{Type: input.DispatchMouseEventTypeMouseMoved, X: at[0], Y: at[1]}
		if _, err := chromedp.Call(t.ctx, input.DispatchMouseEvent, move); err != nil {
			return 0, 0, err
		}
		if isOver, err := evalValue[bool](t, "!!"+target+"?.matches(':hover')"); isOver || err != nil {
			return at[0], at[1], err
		}
	}
	return 0, 0, fmt.Errorf("the pointer cannot reach %s", target)
}

func pointAt(t *Tab, selector, text string) func() error {
	return func() error {
		_, _, err := movePointer(t, element(selector, text))
		return err
	}
}

func click(t *Tab, selector, text string) func() error {
	return func() error {
		x, y, err := movePointer(t, element(selector, text))
		event := input.DispatchMouseEventParams{Type: input.DispatchMouseEventTypeMousePressed, X: x, Y: y, Button: "left", ClickCount: 1}
		if err == nil {
			_, err = chromedp.Call(t.ctx, input.DispatchMouseEvent, event)
		}
		if err == nil {
			event.Type = input.DispatchMouseEventTypeMouseReleased
			_, err = chromedp.Call(t.ctx, input.DispatchMouseEvent, event)
		}
		return err
	}
}

func typeText(t *Tab, text string) func() error { return pressKeys(t, strings.Split(text, "")...) }

// paste inserts a text into the focused field in one piece.
func paste(t *Tab, text string) func() error {
	return func() error {
		_, err := chromedp.Call(t.ctx, input.InsertText, input.InsertTextParams{Text: text})
		return err
	}
}

// submitDialog enters a reason into the open dialog, and selects the button that confirms.
func submitDialog(t *Tab, reason string) func() error {
	return func() error {
		return runInOrder(click(t, "dialog textarea", ""), paste(t, reason), click(t, "dialog menu :is(.bad, .primary)", ""))
	}
}

func runScript(t *Tab, script string) func() error { return func() error { return t.eval(script) } }

// waitForNoText waits until the page no longer shows a text.
func waitForNoText(t *Tab, text string) func() error {
	return waitUntil(t, fmt.Sprintf("!document.body.innerText.includes(%q)", text))
}
