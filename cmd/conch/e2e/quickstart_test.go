//go:build linux

package e2e

import (
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestQuickStartRunsJobOnOneReplica follows the README, and waits for the job's first due time as its reader does.
func TestQuickStartRunsJobOnOneReplica(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for the next minute")
	t.Parallel()
	page := markdownPage(t, "README.md")
	i := exampleIndex(t, page, "conch jobs ls")
	list := page.Examples[i]
	list.Reason = ""
	page.Examples = append(page.Examples[:i],
		docexamples.Example{Language: "sh", Text: "until conch jobs status hello | grep -q succeeded; do sleep 1; done\n"},
		list,
		docexamples.Example{
			Language: "sh",
			Text:     "replicas=$(jobs -p %2 %3)\nkill $replicas\nwait $replicas\necho runs: $(grep -c '^hello from replica [ab]$' printed)\n",
			Prints:   []string{"runs: 1"},
		})
	runDocExamples(t, repository, []docexamples.Page{page})
}
