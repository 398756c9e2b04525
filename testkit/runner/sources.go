package main

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/tier"
)

// goPackage is a directory with tests.
type goPackage struct {
	module string // the directory of its module, relative to the repository
	dir    string // relative to the module
}

// sourceTest is a top-level test, as its source describes it.
type sourceTest struct {
	goPackage
	name   string
	body   string
	suites []tier.Tier // the suites that the function names

	hasDeadline   bool // the test calls testenv.RequireIdle or testenv.RequireSpareCPU
	sharesMachine bool // the test calls testenv.RequireSpareCPU
}

// These patterns rely on the layout of gofmt.
var (
	testFunction = regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{(?:[^\n]*\}$|\n(.*?)^\})`)
	idleCall     = regexp.MustCompile(`(?m)^\ttestenv\.Require(Idle|SpareCPU)\(`)
	tierName     = regexp.MustCompile(`\btier\.(\w+)`)
)

// findSuiteTests reads the tests that name a suite from the source. Asking each test binary would mean linking all of them.
func findSuiteTests(repository fs.FS) (tests []sourceTest, err error) {
	err = walkTestFiles(repository, func(name string) error {
		source, err := fs.ReadFile(repository, name)
		if err != nil || !namesSuites(name, source) {
			return err
		}
		for _, function := range testFunction.FindAllStringSubmatch(string(source), -1) {
			test := sourceTest{goPackage: packageOf(repository, name), name: function[1], body: function[2]}
			test.suites = namedSuites(test.body)
			if call := idleCall.FindStringSubmatch(test.body); call != nil {
				test.hasDeadline, test.sharesMachine = true, call[1] == "SpareCPU"
			}
			if len(test.suites) > 0 {
				tests = append(tests, test)
			}
		}
		return nil
	})
	return tests, err
}

// namesSuites reports whether a file assigns tests to suites. The tests of the test tools name suites only as their input.
func namesSuites(name string, source []byte) bool {
	return !strings.HasPrefix(name, "testkit/") && len(namedSuites(string(source))) > 0
}

// namedSuites returns the suite of each constant of package tier in the source, such as web-ui for WebUI.
func namedSuites(source string) (suites []tier.Tier) {
	for _, match := range tierName.FindAllStringSubmatch(source, -1) {
		isNamed := func(suite tier.Tier) bool {
			return strings.EqualFold(strings.ReplaceAll(string(suite), "-", ""), match[1])
		}
		if i := slices.IndexFunc(tier.Suites, isNamed); i >= 0 {
			suites = append(suites, tier.Suites[i])
		}
	}
	return suites
}

// packageOf returns the package of a file.
func packageOf(repository fs.FS, file string) goPackage {
	p := goPackage{module: path.Dir(file), dir: "."}
	for ; p.module != "."; p.module = path.Dir(p.module) {
		if _, err := fs.Stat(repository, path.Join(p.module, "go.mod")); err == nil {
			break
		}
		p.dir = path.Join(path.Base(p.module), p.dir)
	}
	return p
}

// walkTestFiles calls visit for each test file of all modules.
func walkTestFiles(repository fs.FS, visit func(name string) error) error {
	return fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := entry.Name()
		if entry.IsDir() && name != "." && (base[0] == '.' || base == "testdata" || base == "node_modules") {
			return fs.SkipDir
		}
		if strings.HasSuffix(base, "_test.go") {
			return visit(name)
		}
		return nil
	})
}
