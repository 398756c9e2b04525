package archtest

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

const (
	// maxCommandPackageLines limits the size of each package of the command line, without its tests.
	maxCommandPackageLines = 4000
	// maxAppMethods limits the methods of app.App. Code that only one group of commands needs belongs in that group's package.
	maxAppMethods = 30
)

// appMethodPattern matches the declaration of a method of App.
var appMethodPattern = regexp.MustCompile(`(?m)^func \((\w+ )?\*?App\) `)

func TestCLIPackagesAndAppTypeStayWithinSizeLimits(t *testing.T) {
	appMethods := 0
	for _, p := range packages(t) {
		if !below(p.path(), "cmd/conch/cli") {
			continue
		}
		lines := 0
		for _, file := range p.GoFiles {
			source, err := os.ReadFile(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			lines += bytes.Count(source, []byte("\n"))
			appMethods += len(appMethodPattern.FindAll(source, -1))
		}
		if lines > maxCommandPackageLines {
			t.Errorf("%s has %d lines, and the limit is %d: move a group of commands to a new package",
				p.path(), lines, maxCommandPackageLines)
		}
	}
	if appMethods == 0 || appMethods > maxAppMethods {
		t.Errorf("App has %d methods, want 1 to %d: write a function that takes the App instead", appMethods, maxAppMethods)
	}
}
