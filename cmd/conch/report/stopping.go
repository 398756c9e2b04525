package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// This file describes former holders and leaders that keep their place until they have stopped.

// stoppingName returns the host of a stopping holder, or its session if the host is unknown.
func stoppingName(s sdk.StoppingHolder) string {
	return Escape(cmp.Or(s.Labels["host"], "session "+s.Session.String()))
}

// lastKeepAlive says in whole seconds when a stopping holder sent its last keep-alive.
func lastKeepAlive(s sdk.StoppingHolder) string {
	if s.LastHeardMillis < 1000 {
		return "just now"
	}
	return formatMillis(s.LastHeardMillis/1000*1000) + " ago"
}

// whenStopped returns a clause that says when a stopping holder's place is freed.
func whenStopped(s sdk.StoppingHolder) string {
	return fmt.Sprintf("when %s confirms its stop, or in %s (last heard %s%s)",
		stoppingName(s), formatMillis(s.RemainingMillis), lastKeepAlive(s), disconnectedSuffix(s.DisconnectedMillis))
}

// describeStopping returns a sentence about a stopping holder.
func describeStopping(s sdk.StoppingHolder) string {
	return fmt.Sprintf("%s is stopping (token %d), and its place passes on when it confirms its stop, or in %s (last heard %s%s)",
		stoppingName(s), s.Token, formatMillis(s.RemainingMillis), lastKeepAlive(s), disconnectedSuffix(s.DisconnectedMillis))
}

// WaitsFor returns a sentence that names a lock or election, and the stopping holder that blocks it.
func WaitsFor(name string, s sdk.StoppingHolder) string {
	return Escape(name) + " waits for its former holder: " + describeStopping(s)
}

// LongestStopping returns the holder that keeps its place longest. The list must not be empty.
func LongestStopping(list []sdk.StoppingHolder) sdk.StoppingHolder {
	return slices.MaxFunc(list, func(a, b sdk.StoppingHolder) int { return cmp.Compare(a.RemainingMillis, b.RemainingMillis) })
}

// summarizeStopping describes stopping holders in a table cell. The list must not be empty.
func summarizeStopping(list ...sdk.StoppingHolder) string {
	longest := LongestStopping(list)
	who := truncate(stoppingName(longest), maxLabelColumnWidth)
	state := " stopping for up to " + formatMillis(longest.RemainingMillis)
	if len(list) > 1 {
		return fmt.Sprintf("%s and %d more%s", who, len(list)-1, state)
	}
	return who + state + disconnectedSuffix(longest.DisconnectedMillis)
}

// addStopping adds a section about stopping holders, unless there are none.
func (t *textReport) addStopping(list ...sdk.StoppingHolder) {
	var rows [][]string
	for _, s := range list {
		rows = append(rows, []string{
			s.Session.String(), formatDisconnected(s.DisconnectedMillis), s.Token.String(), "in " + formatMillis(s.RemainingMillis),
			lastKeepAlive(s), formatPermits(s.Permits, s.Mode), Escape(s.Identity), Labels(s.Labels),
		})
	}
	if len(rows) > 0 {
		t.addSection("stopping", []string{"SESSION", "STATE", "TOKEN", "PASSES ON", "LAST HEARD", "PERMITS", "IDENTITY", "LABELS"}, rows)
	}
}

// Intervention is the result of a command that has taken a lock or a leadership away from its holder.
type Intervention struct {
	Text   string         // says what the command has done
	Fields map[string]any // the same for JSON
	// Stopping is the former holder if it keeps its place, and otherwise nil.
	Stopping *sdk.StoppingHolder
	// Outcome says what happens once the holder has stopped, such as "it passes on".
	Outcome string
	// ForceCommand is the shell command that skips the wait for the holder.
	ForceCommand string
	// MinHold is the rest of a minimum hold time that outlasts the wait for the holder, or 0. MinHoldCommand ends that time.
	MinHold        time.Duration
	MinHoldCommand string
}

// Intervention confirms an intervention, and says how long the former holder keeps its place.
func (p *Printer) Intervention(i Intervention) error {
	s := i.Stopping
	if s == nil && i.MinHold == 0 {
		return p.Done(i.Text, i.Fields)
	}
	if p.JSON {
		if s != nil {
			i.Fields["stopping"] = s
		}
		if i.MinHold > 0 {
			i.Fields["min_hold_ms"] = i.MinHold.Milliseconds()
		}
		return p.WriteJSON(i.Fields)
	}
	if i.MinHold > 0 {
		return p.Line("%s\n%s in %s, when the minimum hold time ends\nto end that time: %s",
			Escape(i.Text), Escape(i.Outcome), Duration(i.MinHold), i.MinHoldCommand)
	}
	lines := []string{Escape(i.Text), Escape(i.Outcome) + " " + whenStopped(*s)}
	if s.DeadlineMillis > 0 {
		lines = append(lines, fmt.Sprintf("if %s is down: %s", stoppingName(*s), i.ForceCommand))
	}
	return p.Line("%s", strings.Join(lines, "\n"))
}
