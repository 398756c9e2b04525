package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRenamedFlagAcceptsBothNames checks that both names of a renamed flag work on the command line, in the environment and in the
// configuration file, in that order of precedence, and that the help shows only the current name.
func TestRenamedFlagAcceptsBothNames(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	for _, tt := range []struct{ flag, variable, line, want string }{
		{flag: "--bootstrap-without=n2", want: "n2"},
		{flag: "--found-without=n2", want: "n2"},
		{variable: "CONCH_BOOTSTRAP_WITHOUT", want: "n3"},
		{variable: "CONCH_FOUND_WITHOUT", want: "n3"},
		{line: `bootstrap-without = ["n4", "n5"]`, want: "n4,n5"},
		{line: `found-without = ["n4", "n5"]`, want: "n4,n5"},
		{flag: "--found-without=n2", variable: "CONCH_BOOTSTRAP_WITHOUT", want: "n2"},
		{flag: "--bootstrap-without=n2", variable: "CONCH_FOUND_WITHOUT", want: "n2"},
		{variable: "CONCH_FOUND_WITHOUT", line: `bootstrap-without = "n4"`, want: "n3"},
		{variable: "CONCH_BOOTSTRAP_WITHOUT", line: `found-without = "n4"`, want: "n3"},
	} {
		if err := os.WriteFile(file, []byte(tt.line), 0o600); err != nil {
			t.Fatal(err)
		}
		a, _, errs := newTestApp(nil, nil, map[string]string{tt.variable: "n3"})
		var nodes []*fakeNode
		useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
		interruptOnOutput(a)
		args := strings.Fields("serve --name n1 --data-dir /d --initial-cluster n1=a:1,n2=b:1,n3=c:1,n4=d:1,n5=e:1 " + tt.flag)
		if code := runCommandLine(a, append(args, "--config", file)); code != 0 {
			t.Fatalf("serve with %+v: got exit code %d, want 0; stderr: %s", tt, code, errs)
		}
		if got := strings.Join(nodes[0].spec.FoundWithout, ","); got != tt.want {
			t.Errorf("serve with %+v: the nodes left out of the bootstrap are %q, want %q", tt, got, tt.want)
		}
	}
	help := execute(nil, "serve", "--help", "--long").out
	if strings.Contains(help, "found-without") || !strings.Contains(help, "--bootstrap-without") {
		t.Errorf("serve --help --long printed the following, want --bootstrap-without and no found-without in it:\n%s", help)
	}
}
