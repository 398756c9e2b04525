package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// renewing says how a certificate is renewed. The command says where, if it is run on a node.
const renewing = "conch certs renew --dir DIR"

// Attention returns the warnings of a status, a sentence for each; none if all is well.
func (p *Printer) Attention(s sdk.Status) (list []string) {
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	if away := majorityAway(s); len(away) > 0 {
		add("no leader, since a majority is away: start %s, or if their data is lost for good, see conch members recover --help --long", Text(strings.Join(away, ", ")))
	}
	for _, l := range s.Looks {
		add("%s", p.look(s, l))
	}
	for _, q := range s.Quotas {
		if text := Scarce(q); text != "" {
			add("%s", text)
		}
	}
	for _, c := range s.Expiring {
		if c.Expires != nil {
			add("%s", p.expires(c))
		}
	}
	return list
}

// majorityAway names the nodes that are not heard of, if there is no leader without them.
func majorityAway(s sdk.Status) (away []string) {
	voters := 0
	for _, n := range s.Nodes {
		if n.Learner {
			continue
		}
		voters++
		if n.Role == "unknown" {
			away = append(away, n.Name)
		}
	}
	if s.Leader != "" || 2*(voters-len(away)) > voters {
		return nil
	}
	slices.Sort(away)
	return away
}

// look words what the node found.
func (p *Printer) look(s sdk.Status, l sdk.Look) string {
	var n sdk.NodeStatus
	if i := slices.IndexFunc(s.Nodes, func(n sdk.NodeStatus) bool { return n.Name == l.Name }); i >= 0 {
		n = s.Nodes[i]
	}
	name, host := Text(l.Name), "its holder"
	if l.Host != "" {
		host = Text(l.Host)
	}
	switch l.What {
	case "node":
		if s.Leader == "" {
			return name + ": " + health(n)
		}
		if l.Spare == 0 {
			return fmt.Sprintf("%s: %s; no further node may fail", name, health(n))
		}
		return fmt.Sprintf("%s: %s; %s may fail", name, health(n), Count(l.Spare, "more node"))
	case "differs":
		return fmt.Sprintf("the state of %[1]s DIFFERS from that of the majority at entry %[2]d: empty its directory, start it, and run: conch members replace %[1]s",
			name, n.DiffersIndex)
	case "disk":
		return fmt.Sprintf("the disk of %s has %s free: a node without room cannot store anything", name, Bytes(n.DiskFreeBytes))
	case "memory":
		return fmt.Sprintf("%s is SHORT OF MEMORY: it needs %s of %s, so the cell refuses what makes its state grow", name, Bytes(n.MemoryBytes), Bytes(n.MemoryLimitBytes))
	case "quota":
		return "the state comes near its quota: there new locks are refused, and releases are not"
	case "clock":
		return fmt.Sprintf("the clock of %s differs from those of the others: times that it shows are wrong", name)
	case "certificate":
		return p.certificate(l)
	case "held":
		text := fmt.Sprintf("%s is held by %s for %s, and usually for %s", name, host, p.ago(l.Since), millis(l.UsualMillis))
		if l.Waiting > 0 {
			text += fmt.Sprintf("; %d wait", l.Waiting)
		}
		return text + ": conch locks show " + name
	case "expiring":
		text := fmt.Sprintf("%s may expire: %s was not heard for %s, and its session ends %s", name, host, p.ago(l.Since), p.Until(l.Ends))
		if l.Next != "" {
			text += "; then " + Text(l.Next) + " is next"
		}
		return text
	case "lost":
		text := "nobody leads " + name
		if l.Since != nil {
			text += " for " + p.ago(l.Since)
		}
		return text + ", and nobody stands for it"
	}
	return strings.TrimSpace(Text(l.What) + " " + name)
}

func (p *Printer) certificate(l sdk.Look) string {
	if l.Ends == nil {
		return fmt.Sprintf("the certificate of %s expires: %s", Text(l.Name), renewing)
	}
	state := "expires soon, at"
	if !l.Ends.After(p.Now()) {
		state = "HAS EXPIRED at"
	}
	return fmt.Sprintf("the certificate of %s %s %s: %s", Text(l.Name), state, p.Clock(*l.Ends), renewing)
}

// ago is how long ago a moment is.
func (p *Printer) ago(t *time.Time) string {
	if t == nil {
		return "some time"
	}
	return Duration(max(0, p.Now().Sub(*t)))
}
