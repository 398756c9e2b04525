package main

import (
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// These tests run the commands of the release workflow on the files of a release, against servers on loopback.

func TestWorkflowPublishesImageAndChartThatUsesIt(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs skopeo")
	w := newWorkflowRun(t)
	programs.Require(t, "skopeo", "helm", "jq")
	store := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	host := w.startServer(t, func(response http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "robot" || password != "p4$$ word" {
			response.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
			response.WriteHeader(http.StatusUnauthorized)
			return
		}
		store.ServeHTTP(response, r)
	})
	image, chart := host+"/conch-lock/conch:"+testVersion, "oci://"+host+"/conch-lock/charts/conch"
	w.values["vars.IMAGE_REPOSITORY"], w.values["vars.CHART_REPOSITORY"] = host+"/conch-lock/conch", host+"/conch-lock/charts"
	w.values["secrets.REGISTRY_USER"], w.values["secrets.REGISTRY_PASSWORD"] = "robot", "p4$$ word"

	dir := w.runJob(t, "image")
	want := w.run(t, dir, `tar xOf conch-*-image.tar index.json | jq -j '.manifests[0].digest'`)
	published := w.run(t, dir, "skopeo inspect --raw docker://"+image)
	if got := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(published))); got != want {
		t.Errorf("the published image has the digest %s, want %s as in the signed archive", got, want)
	}

	w.runJob(t, "chart")
	manifest := w.run(t, t.TempDir(), "helm template locks --set secretName=conch --version "+testVersion+" "+chart)
	if !strings.Contains(manifest, image) {
		t.Errorf("the published chart renders\n%s\nwant the image %s", manifest, image)
	}
}

func TestWorkflowPublishesNodeClient(t *testing.T) {
	w := newWorkflowRun(t)
	programs.Require(t, "npm")
	requests := make(chan string, 1)
	host := w.startServer(t, func(response http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut {
			http.NotFound(response, r)
			return
		}
		var body struct {
			Tags map[string]string `json:"dist-tags"`
		}
		err := json.NewDecoder(r.Body).Decode(&body)
		requests <- fmt.Sprint(r.URL.Path, " ", body.Tags, " ", err)
	})
	// The token stands in for trusted publishing.
	settings := fmt.Sprintf("registry=https://%s/\n//%[1]s/:_authToken=token\ncafile=~/ca.pem\nfetch-retries=0\nupdate-notifier=false\n", host)
	must(t, os.WriteFile(filepath.Join(w.home, ".npmrc"), []byte(settings), 0o600))
	w.values["contains(github.ref_name, '-') && 'next' || 'latest'"] = "latest"
	w.runJob(t, "node")
	expectRequest(t, requests, "/conch-client map[latest:"+testVersion+"] <nil>")
}

func TestWorkflowUploadsMavenBundle(t *testing.T) {
	w := newWorkflowRun(t)
	programs.Require(t, "curl")
	requests := make(chan string, 1)
	host := w.startServer(t, func(response http.ResponseWriter, r *http.Request) {
		_, bundle, err := r.FormFile("bundle")
		if err != nil {
			http.Error(response, err.Error(), http.StatusBadRequest)
			return
		}
		requests <- fmt.Sprint(r.Method, " ", r.URL.Path, " ", r.Header.Get("Authorization"), " ", bundle.Filename)
	})
	w.values["vars.MAVEN_UPLOAD_URL"], w.values["secrets.MAVEN_TOKEN"] = "https://"+host+"/upload", "user:password"
	w.runJob(t, "java")
	expectRequest(t, requests, "POST /upload Bearer dXNlcjpwYXNzd29yZA== conch-"+testVersion+"-maven.zip")
}

func TestWorkflowSelectsOnlyPythonPackagesForPyPI(t *testing.T) {
	w := newWorkflowRun(t)
	got := w.run(t, w.runJob(t, "python"), "LC_ALL=C ls dist")
	if want := fmt.Sprintf("conch_client-%s-py3-none-any.whl\nconch_client-%[1]s.tar.gz\n", testVersion); got != want {
		t.Errorf("the job uploads the files %q, want %q", got, want)
	}
}

// GitHub rejects an asset that is empty or a directory. A shell function takes the place of gh.
func TestWorkflowAttachesOnlyFilesThatGitHubAccepts(t *testing.T) {
	w := newWorkflowRun(t)
	w.values["github.token"], w.values["github.repository"], w.values["contains(github.ref_name, '-')"] = "", "", "false"
	w.prelude += `gh() { while [ "$1" != --notes-file ]; do shift; done; shift; find "$@" -maxdepth 0 -type f -size +0 >"$HOME/accepted"; }
`
	dir := w.runJob(t, "release")
	if rejected := w.run(t, dir, `printf '%s\n' ./* | { grep -vxFf "$HOME/accepted" || true; }`); rejected != "" {
		t.Errorf("these artifacts are not attached, or are no files with content:\n%s", rejected)
	}
}

func expectRequest(t *testing.T, requests <-chan string, want string) {
	t.Helper()
	select {
	case got := <-requests:
		if got != want {
			t.Errorf("the registry received %q, want %q", got, want)
		}
	default:
		t.Errorf("the registry received no upload, want %q", want)
	}
}

// workflowRun runs the jobs of the release workflow for the tag of the test release.
type workflowRun struct {
	release string            // the directory of the artifacts
	home    string            // the commands' home directory, in which they store their logins
	values  map[string]string // the results of the workflow's expressions, such as vars.IMAGE_REPOSITORY
	prelude string            // runs before each script
	env     []string
}

func newWorkflowRun(t *testing.T) *workflowRun {
	w := &workflowRun{release: buildTestRelease(t), home: t.TempDir(), values: map[string]string{}}
	// GitHub sets pipefail for the shell bash. The user's own registries and logins must not apply.
	w.prelude = "set -o pipefail; unset ${!XDG_*} ${!HELM_*} ${!npm_config_*} ${!NPM_CONFIG_*} DOCKER_CONFIG\n"
	w.env = []string{
		"GITHUB_REF_NAME=v" + testVersion, "HOME=" + w.home, "REGISTRY_AUTH_FILE=" + filepath.Join(w.home, "auth.json"), "no_proxy=*",
	}
	return w
}

// startServer starts an HTTPS server that the commands trust, and returns its HOST:PORT.
func (w *workflowRun) startServer(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	ca := filepath.Join(w.home, "ca.pem")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	w.env = append(w.env, "SSL_CERT_FILE="+ca, "CURL_CA_BUNDLE="+ca)
	return server.Listener.Addr().String()
}

func (w *workflowRun) run(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	return runBash(t, dir, w.prelude+script, append(env, w.env...)...)
}

var workflowExpression = regexp.MustCompile(`^\$\{\{ (.*) \}\}$`)

// runJob runs the scripts of a job in a copy of the artifacts, and returns the directory of that copy. It leaves out the actions.
func (w *workflowRun) runJob(t *testing.T, job string) (dir string) {
	t.Helper()
	var workflow struct {
		Jobs map[string]struct {
			Steps []struct {
				Run string
				Env map[string]string
			}
		}
	}
	text, err := os.ReadFile("../.github/workflows/release.yml")
	must(t, err)
	must(t, yaml.Unmarshal(text, &workflow))
	dir = t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(w.release)))
	for _, step := range workflow.Jobs[job].Steps {
		var env []string
		for name, expression := range step.Env {
			value, ok := w.values[workflowExpression.ReplaceAllString(expression, "$1")]
			if !ok {
				t.Fatalf("the job %s uses %s, want an expression for which the test has a value", job, expression)
			}
			env = append(env, name+"="+value)
		}
		w.run(t, dir, step.Run, env...)
	}
	return dir
}
