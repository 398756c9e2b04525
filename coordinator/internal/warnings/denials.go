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
		list = append(list, Warning{Kind: "denied", Name: d.Identity, Host: d.Host, Since: d.Since, Text: fmt.Sprintf(
			"the identity %s keeps being denied the %s %s: correct the name or the client's credential, or grant what %s suggests",
			quoteIfNeeded(d.Identity), what, quoteIfNeeded(d.Name), shellcmd.Format("conch --cell=%s auth report", cell))})
	}
	return list
}
