package warnings

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// forDenials returns a warning for each identity that keeps being denied.
func forDenials(cell string, found []denials.Denial) (list []Warning) {
	for _, d := range found {
		what := "job or lock"
		if d.Kind == rbac.Elections {
			what = "election"
		}
		text := fmt.Sprintf("the identity %s keeps being denied the %s %s: correct the name or the client's credential, "+
			"or ask an administrator to grant what %s suggests; this warning ends with that grant, with the identity's removal, or %s",
			quoteIfNeeded(d.Identity), what, quoteIfNeeded(d.Name), shellcmd.Format("conch --cell=%s auth report", cell), describeEnd(d))
		list = append(list, Warning{Kind: "denied", Name: d.Identity, Host: d.Host, Since: d.Since, Text: text})
	}
	return list
}

// describeEnd says when the warning about a client that has stopped trying ends.
func describeEnd(d denials.Denial) string {
	switch minutes := int(d.EndsAfter.Minutes()); {
	case minutes == 0:
		return "at most 25 hours after the last denial"
	case minutes < 120:
		return fmt.Sprintf("%d minutes after the last denial", minutes)
	default:
		return fmt.Sprintf("about %d hours after the last denial", (minutes+30)/60)
	}
}
