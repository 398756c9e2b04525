//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// secureNodeSetup starts a node with TLS and authentication, and creates the files that docs/certificates.md names.
const secureNodeSetup = `conch certs create --dir . --node n1=127.0.0.2
touch secure.out
conch serve --data-dir secure --listen-client 127.0.0.2:7654 --listen-peer 127.0.0.2:7754 \
  --cert n1.pem --key n1.key --cacert nodes-ca.pem >secure.out &
until grep -q ready secure.out; do sleep 0.02; done
secure="conch --endpoints 127.0.0.2:7654 --cacert nodes-ca.pem"
$secure auth enable --data-dir secure --out admin.token
$secure --credential-file admin.token auth credential create myapp --out conch.token
$secure --credential-file admin.token auth grant add client myapp --under billing
`

// secureSetup returns a step that starts the secure node, and exports the documented variables. The first endpoint is down.
func secureSetup(t *testing.T) docexamples.Example {
	t.Helper()
	localize := strings.NewReplacer("10.0.0.1:7654,10.0.0.2:7654,10.0.0.3:7654", "127.0.0.3:7654,127.0.0.2:7654", "/etc/myapp", "$PWD")
	variables := exampleWith(t, "docs/certificates.md", "export CONCH_CACERT")
	return docexamples.Example{Language: "sh", Text: secureNodeSetup + localize.Replace(variables)}
}

// TestClientGuideExamplesRunWithTLS sets the documented variables for a cluster with its own certificates, and runs each guide's
// first programs again.
func TestClientGuideExamplesRunWithTLS(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the first examples of the clients a second time")
	testenv.RequireSpareCPU(t, "the examples have the default TTL")
	var pages []docexamples.Page
	for name, last := range map[string]string{"docs/go-client.md": "package main", "clients/README.md": "watchLeader"} {
		page := markdownPage(t, name)
		// The secure node must have granted the lock, although a node without TLS is running too.
		check := docexamples.Example{Language: "sh", Text: "conch locks history billing/backup -o json\n", Prints: []string{`…"ended":…`}}
		page.Examples = slices.Concat([]docexamples.Example{secureSetup(t)}, page.Examples[:exampleIndex(t, page, last)+1],
			[]docexamples.Example{check})
		pages = append(pages, page)
	}
	runDocExamples(t, repository, pages)
}

// TestClientGuideExamplesRunWithURLOfREADME runs the guides on a cluster from conch init, with a URL that allows only one path.
func TestClientGuideExamplesRunWithURLOfREADME(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the examples of the clients a second time")
	testenv.RequireSpareCPU(t, "the examples have the default TTL")
	access := regexp.MustCompile(`conch access \S+`).FindString(exampleWith(t, "README.md", "conch access"))
	setup := docexamples.Example{Language: "sh", Text: `conch init --dir node 127.0.0.2 &
admin="env CONCH_CONFIG=$PWD/node/conch.toml"
until $admin conch status --check; do sleep 0.1; done
export CONCH_URL=$($admin ` + access + ")\n"}
	var pages []docexamples.Page
	for _, name := range []string{"docs/go-client.md", "clients/README.md", "clients/python/README.md", "clients/node/README.md"} {
		page := markdownPage(t, name)
		// The recipes for tests start a node of their own.
		others := slices.DeleteFunc(page.Examples, func(e docexamples.Example) bool { return strings.Contains(e.Text, `"dev"`) })
		page.Examples = append([]docexamples.Example{setup}, others...)
		pages = append(pages, page)
	}
	runDocExamples(t, repository, pages)
}

// javaPlaceholder marks where the Java guide's first program takes the guide's other examples.
const javaPlaceholder = "// The remaining examples go here."

// TestJavaGuideExamplesRun inserts the examples of the Java client's guide into its first program, and runs the program with TLS and a
// token.
func TestJavaGuideExamplesRun(t *testing.T) {
	tier.Require(t, tier.Java, "compiles and runs a Java program")
	testenv.RequireSpareCPU(t, "the examples have the default TTL")
	requireJava(t)
	page := markdownPage(t, "clients/java/README.md")
	first := page.Examples[exampleIndex(t, page, javaPlaceholder)]
	program, prints := first.Text, first.Prints
	for _, e := range page.Examples {
		if e.Language == "java" && e.Reason == "TestJavaGuideExamplesRun runs it" {
			program = strings.Replace(program, javaPlaceholder, e.Text+javaPlaceholder, 1)
			prints = append(prints, e.Prints...)
		}
	}
	source := filepath.Join(t.TempDir(), "Example.java")
	must(t, os.WriteFile(source, []byte(program), 0o600))
	clients, err := filepath.Abs(filepath.Join(repository, "clients"))
	must(t, err)
	java := javaclient.Command(clients, "")
	java[len(java)-1] = source // The launcher compiles a source file that stands in place of the class.
	page.Examples = []docexamples.Example{
		secureSetup(t),
		{Language: "sh", Text: "conch elect billing/primary --value 10.0.0.7:5432 &\n" + strings.Join(java, " "), Prints: prints},
	}
	runDocExamples(t, repository, []docexamples.Page{page})
}

// TestCheckpointRecipesOutlastFailedRunAndIdleHour runs each guide's recipe again after a holder that stores nothing, and again after the
// compaction that an idle hour causes.
func TestCheckpointRecipesOutlastFailedRunAndIdleHour(t *testing.T) {
	tier.Require(t, tier.Clients, "builds the examples of the Go guide")
	testenv.RequireSpareCPU(t, "the examples have the default TTL")
	var pages []docexamples.Page
	for _, name := range []string{"docs/go-client.md", "clients/python/README.md"} {
		page := markdownPage(t, name)
		first := page.Examples[exampleIndex(t, page, "export/checkpoint")]
		resumed := first
		resumed.Prints = []string{"resuming after …row 700…"}
		page.Examples = []docexamples.Example{
			first,
			{Language: "sh", Text: "conch lock billing/export -- false || echo failed\n", Prints: []string{"failed"}},
			resumed,
			{Language: "sh", Text: "conch kv put other 1\nconch kv compact\n"},
			resumed,
		}
		pages = append(pages, page)
	}
	runDocExamples(t, repository, pages)
}

// TestServerlessRecipesHoldNoLockWhileFrozen stops each handler's process after an invocation. Another client must get the lock at once,
// and the next invocation must work.
func TestServerlessRecipesHoldNoLockWhileFrozen(t *testing.T) {
	tier.Require(t, tier.Clients, "starts a cluster")
	testenv.RequireSpareCPU(t, "the examples have the default TTL")
	const freeze = `"kill -STOP $PPID; conch lock billing/orders/7 --try -- echo free; kill -CONT $PPID"`
	page := markdownPage(t, "clients/reference.md")
	python, node := page.Examples[exampleIndex(t, page, "def handler")], page.Examples[exampleIndex(t, page, "function handler")]
	python.Text += "import os\nhandler({'order': 7}, None)\nos.system(" + freeze + ")\nprint(handler({'order': 7}, None))\n"
	node.Text += "import { execSync } from 'node:child_process';\nawait handler({ order: 7 });\n" +
		"execSync(" + freeze + ", { stdio: 'inherit' });\nconsole.log(await handler({ order: 7 }));\n"
	python.Prints = []string{"free", "processed with token …"}
	node.Prints = python.Prints
	page.Examples = []docexamples.Example{python, node}
	runDocExamples(t, repository, []docexamples.Page{page})
}
