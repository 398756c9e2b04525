package released

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/testkit/javaclient"
)

// NeedJavaBuild returns a copy of the release's directory clients, in which Maven has built a module of clients/java with its
// tests. The copy stays in .cache, and the caller must not modify it. It skips the test in the same cases as NeedSource.
func (r Release) NeedJavaBuild(t testing.TB, module string) (clients string) {
	t.Helper()
	source := r.NeedSource(t)
	root, err := createOnce(source+"-java-"+module, func(fresh string) error { return buildJava(t.Context(), source, fresh, module) })
	if err != nil {
		t.Fatalf("build the Java module %s of %s: %v", module, r, err)
	}
	return filepath.Join(root, "clients")
}

func buildJava(ctx context.Context, source, to, module string) error {
	for _, path := range []string{"api/conch.proto", "clients"} {
		if err := javaclient.CopySources(source, path, to); err != nil {
			return err
		}
	}
	cmd := javaclient.MavenCommand(ctx, filepath.Join(to, "clients", "java"), "package", "-DskipTests", "-pl", module, "-am")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("mvn: %w\n%s", err, out)
	}
	return nil
}
