package report

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// Failure is an error as scripts see it.
type Failure struct {
	Code     string        `json:"code"`
	Message  string        `json:"message"`
	Definite bool          `json:"definite"` // nothing happened
	Holder   sdk.SessionID `json:"holder,omitempty"`
	Token    sdk.Token     `json:"token,omitempty"`
	Since    time.Time     `json:"since,omitzero"`
	Position int           `json:"position,omitempty"`
}

// FailureOf describes err.
func (p *Printer) FailureOf(err error) Failure {
	f := Failure{Code: "FAILED", Message: p.Explain(err)}
	var e *sdk.Error
	switch {
	case errors.As(err, &e):
		f.Code, f.Definite = string(e.Code), e.Definite
		f.Holder, f.Token, f.Position = e.Holder, e.Token, e.Position
		if !e.Since.IsZero() {
			f.Since = e.Since.UTC()
		}
	case errors.Is(err, sdk.ErrUnknownOutcome):
		f.Code = string(sdk.CodeUnknownOutcome)
	case errors.Is(err, sdk.ErrNoLeader):
		f.Code = string(sdk.CodeNoLeader)
	case errors.Is(err, sdk.ErrUnreachable):
		f.Code, f.Definite = "UNREACHABLE", true // nothing was sent
	}
	return f
}

// Explain words an error. A refusal for a held lock names the holder, since when it holds the
// lock, its token, and the place in the queue that the caller would have.
func (p *Printer) Explain(err error) string {
	var e *sdk.Error
	if !errors.As(err, &e) || e.Holder == 0 {
		return Line(err.Error())
	}
	name := Text(e.Name)
	holder := p.holder("", e.Holder, e.HolderLabels, e.Since, e.Token)
	campaign, place := e.Op == "campaign", "you would be"
	var text string
	switch {
	case errors.Is(e, sdk.ErrHeld) && campaign:
		text = name + " is led by " + holder
	case errors.Is(e, sdk.ErrHeld):
		text = name + " is held by " + holder
	case errors.Is(e, sdk.ErrWaitTimedOut) && campaign:
		text, place = name+": timed out waiting for the leadership: led by "+holder, "you were"
	case errors.Is(e, sdk.ErrWaitTimedOut):
		text, place = name+": timed out waiting for the lock: held by "+holder, "you were"
	default: // refused for another reason
		text = Text(reason(e))
		if !strings.Contains(text, name) {
			text = name + ": " + text
		}
		if campaign {
			return text + ": led by " + holder
		}
		return text + ": held by " + holder
	}
	if e.Position > 0 {
		text += ", " + place + " " + Ordinal(e.Position) + " in line"
	}
	return text
}

// holder is who holds a lock, since when and with which token.
func (p *Printer) holder(identity string, session sdk.SessionID, labels map[string]string, since time.Time, token sdk.Token) string {
	out := who(identity, session, labels)
	if !since.IsZero() {
		out += " since " + p.Clock(since)
	}
	if token != 0 {
		out += fmt.Sprintf(", token %d", token)
	}
	return out
}

// HeldBy is a sentence about a lock and one of its holders.
func (p *Printer) HeldBy(name string, h sdk.Holder) string {
	return fmt.Sprintf("%s is held by %s", Text(name), p.holder(h.Identity, h.Session, h.Labels, h.Since, h.Token))
}

// LedBy is a sentence about an election and its leader.
func (p *Printer) LedBy(name string, l sdk.Leader) string {
	return fmt.Sprintf("%s is led by %s", Text(name), p.holder(l.Identity, l.Session, l.Labels, l.Since, l.Token))
}

// reason is the error's own words, without what Explain says better.
func reason(e *sdk.Error) string {
	if e.Message != "" {
		return e.Message
	}
	return strings.ToLower(strings.ReplaceAll(string(e.Code), "_", " "))
}

// Line makes a message safe to show as one line: those of an error, such as one of several
// joined ones, stand beside each other.
func Line(text string) string {
	var parts []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(strings.ReplaceAll(line, "\t", " ")); line != "" {
			parts = append(parts, line)
		}
	}
	return Text(strings.Join(parts, "; "))
}
