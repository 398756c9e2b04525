package archtest

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestTestsRequireOnlyListedPrograms checks, in all modules, that tests find programs through package programs, and under listed
// names. Otherwise .ci/run would not install a program, and its test would be skipped in every tier.
func TestTestsRequireOnlyListedPrograms(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(path.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	const listFile = "testkit/programs/programs.txt"
	list := read(listFile)
	ownCheck := regexp.MustCompile(`exec\.LookPath\(|"REQUIRE_[A-Z]\w*`)
	literalNames := regexp.MustCompile(`programs\.(?:Require|Path)\(\w+, "([\w.", -]+)"\)`)
	for _, file := range goFiles(t, ".") {
		if !strings.HasSuffix(file, "_test.go") {
			continue
		}
		source := read(file)
		if found := ownCheck.FindString(source); found != "" {
			t.Errorf("%s contains %s: use programs.Require, programs.Path or testenv.SkipMissing", file, found)
		}
		for _, call := range literalNames.FindAllStringSubmatch(source, -1) {
			for name := range strings.SplitSeq(call[1], `", "`) {
				if !strings.Contains(list, "\n"+name+" ") {
					t.Errorf("%s requires the program %s: add it to %s", file, name, listFile)
				}
			}
		}
	}
}
