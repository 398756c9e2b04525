package conchtest_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
)

func TestImportStopsWhenItsLockIsBroken(t *testing.T) {
	c := conchtest.New(t)
	err := c.Client().Do(t.Context(), "import", func(ctx context.Context, token sdk.Token) error {
		c.Break("import") // as an operator does
		return runImport(ctx, token)
	})
	if !errors.Is(err, sdk.ErrBroken) {
		t.Errorf("the import ended with %v, want ErrBroken", err)
	}
}

func TestImportRestartsAfterLosingLeadership(t *testing.T) {
	c := conchtest.New(t)
	var stopped error
	err := c.Client().Lead(t.Context(), "importer", func(ctx context.Context, token sdk.Token) error {
		if stopped != nil {
			return nil // the second term ends the test
		}
		c.Break("importer")
		stopped = runImport(ctx, token)
		return stopped
	})
	if err != nil {
		t.Errorf("Lead returned %v, want nil after a second term", err)
	}
	if !errors.Is(stopped, sdk.ErrBroken) {
		t.Errorf("the first term ended with %v, want ErrBroken", stopped)
	}
}

// runImport works until its context ends.
func runImport(ctx context.Context, _ sdk.Token) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// TestExampleInDocsIsExactCopyOfRunnableTest checks that the package comment shows a test exactly as it is in this file.
func TestExampleInDocsIsExactCopyOfRunnableTest(t *testing.T) {
	source, err := os.ReadFile("shown_test.go")
	if err != nil {
		t.Fatal(err)
	}
	about, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	example := strings.Join(regexp.MustCompile(`(?m)^//\t(.*\n)`).FindAllString(strings.SplitAfter(string(about), "//\t}\n")[0], -1), "")
	example = strings.ReplaceAll(example, "//\t", "")
	if example == "" || !strings.Contains(string(source), "\n"+example+"\n") {
		t.Errorf("the first example of doc.go is %q, want a non-empty exact copy of a test in shown_test.go", example)
	}
}
