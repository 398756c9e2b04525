package archtest

import (
	"os"
	"path"
	"regexp"
	"testing"
)

// TestSynctestTestIsCalledOnlyByItsWrapperPackage checks, in all modules, that only package bubble starts a bubble of testing/synctest.
func TestSynctestTestIsCalledOnlyByItsWrapperPackage(t *testing.T) {
	const owner = "testkit/bubble"
	call := regexp.MustCompile(`\bsynctest\.Test\(`)
	foundInOwner := false
	for _, file := range goFiles(t, ".") {
		source, err := os.ReadFile(path.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case !call.Match(source):
		case path.Dir(file) == owner:
			foundInOwner = true
		default:
			t.Errorf("%s calls synctest.Test, which reports a skip as a pass: call bubble.Test instead", file)
		}
	}
	if !foundInOwner {
		t.Errorf("found no call of synctest.Test in %s, want one: update the pattern in this test", owner)
	}
}
