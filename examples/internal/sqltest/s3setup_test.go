package sqltest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// newS3Shell returns a shell whose BUCKET is an empty bucket in memory. alter can change the headers of each request.
func newS3Shell(t *testing.T, alter func(http.Header)) shell {
	tier.Require(t, tier.CI, "it starts curl")
	programs.Require(t, "curl")
	bucket := &memoryBucket{objects: map[string]string{}}
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		alter(r.Header)
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(store.Close)
	return shell{env: []string{
		"AWS_REGION=auto", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret", "BUCKET=" + store.URL + "/reports",
	}}
}

func TestS3SetupCreatesNoManifestUnlessStoreAppliesConditions(t *testing.T) {
	t.Parallel()
	functions := recipeFromDocs(t, "--aws-sigv4")
	// A second setup must not reset the fence.
	newS3Shell(t, func(http.Header) {}).mustRun(t, functions+"setup; advance 2; if setup || advance 1; then exit 1; fi")
	for _, x := range []struct {
		store string
		alter func(http.Header)
		want  string
	}{
		{"ignores If-Match", func(h http.Header) { h.Del("If-Match") }, `" got the status 200, expected 412`},
		{"ignores If-None-Match", func(h http.Header) { h.Del("If-None-Match") }, "* got the status 200, expected 412"},
		{"rejects quoted ETags", func(h http.Header) {
			h.Set("If-Match", strings.ReplaceAll(h.Get("If-Match"), `"`, `""`))
		}, "got the status 412, expected 200"},
	} {
		sh := newS3Shell(t, x.alter)
		if out, err := sh.runScript(functions + "setup"); err == nil || !strings.Contains(out, x.want) {
			t.Errorf("on a store that %s, setup printed %q and returned %v, want a failure with %q", x.store, out, err, x.want)
		}
		if out, err := sh.runScript(functions + "advance 1"); err == nil || !strings.Contains(out, "HTTP 404") {
			t.Errorf("on a store that %s, advance printed %q and returned %v, want a failure with HTTP 404", x.store, out, err)
		}
	}
}

func TestS3RecipeNamesRequiredVersionOfCurl(t *testing.T) {
	t.Parallel()
	sh, functions := newS3Shell(t, func(http.Header) {}), recipeFromDocs(t, "--aws-sigv4")
	withCurl := func(version string) string {
		return functions + `curl() { if [ "$1" = -V ]; then echo "curl ` + version + ` (x86_64)"; else command curl "$@"; fi; }; `
	}
	sh.mustRun(t, withCurl("7.87.0")+"setup; store 1 first")
	sh.mustRun(t, withCurl("10.0.0")+"fetch")
	for _, call := range []string{"setup", "advance 2", "store 2 second", "fetch"} {
		const want = "curl 7.87 or later is required, found 7.86.0"
		if out, err := sh.runScript(withCurl("7.86.0") + call); err == nil || !strings.Contains(out, want) {
			t.Errorf("with an old curl, %s printed %q and returned %v, want a failure with %q", call, out, err, want)
		}
	}
}
