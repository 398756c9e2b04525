package jobs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMachineVariablesHaveTheSyntaxAndPrecedenceOfDebiansCron(t *testing.T) {
	for _, c := range []struct{ text, wrapped, want string }{
		{"A=1\n# B=2\n\n\texport C='x y'\nD=\"$A\"", "", "A=1|C=x y|D=$A"},
		{"A=a#b\nB=\"b\" # remark\nC=\nD=\"", "", `A=a|B=b" |C=|D=`},
		{"A=one \\\n# remark\n two\nB=\\#\nC=1", "", `A=one  two|B=\|C=1`},
		{"A=1\nA\nB = 2\n=3\nC-D=4\nE=5\x006", "", "E=5"},
		{"PATH=/x\nHOME=/x\nSHELL=/x\nLOGNAME=x\nUSER=x", "", "USER=x"},
		{"A=1\nB=1\nC=1", "A=2 B PATH=/bin", "C=1|A=2|PATH=/bin"},
	} {
		path := filepath.Join(t.TempDir(), "environment")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(withMachineVariables(strings.Fields(c.wrapped), []string{path, path + ".missing"}), "|"); got != c.want {
			t.Errorf("the file %q below the variables %q gives %q, want %q", c.text, c.wrapped, got, c.want)
		}
	}
}
