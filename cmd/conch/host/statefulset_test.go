package host

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
)

// TestPodCountsAsRemovedOnlyIfStatefulSetScalesDownButNotToZero checks that a pod leaves the cluster only if its StatefulSet was
// scaled down to exclude the pod and still runs other pods.
func TestPodCountsAsRemovedOnlyIfStatefulSetScalesDownButNotToZero(t *testing.T) {
	answer, asked := "", ""
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.Path + " " + r.Header.Get("Authorization")
		if answer == "" {
			http.Error(w, "forbidden", http.StatusForbidden)
		}
		_, _ = w.Write([]byte(answer))
	}))
	defer api.Close()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
	root := fstest.MapFS{
		serviceAccountDir + "namespace": {Data: []byte("locks\n")},
		serviceAccountDir + "token":     {Data: []byte("secret\n")},
		serviceAccountDir + "ca.crt":    {Data: authority},
	}
	host, port, _ := strings.Cut(api.Listener.Addr().String(), ":")
	env := map[string]string{"CONCH_STATEFULSET": "conch", "KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}
	set := findStatefulSet(func(name string) (string, bool) {
		value, ok := env[name]
		return value, ok
	}, root)
	for _, x := range []struct {
		why, pod, answer string
		out              bool
		says             string
	}{
		{"scaled down", "conch-2", `{"spec":{"replicas":2}}`, true, ""},
		{"scaled down to one", "conch-1", `{"spec":{"replicas":1}}`, true, ""},
		{"another pod leaves", "conch-1", `{"spec":{"replicas":2}}`, false, ""},
		{"restarted, or moved to another machine", "conch-2", `{"spec":{"replicas":3}}`, false, ""},
		{"scaled to nothing", "conch-2", `{"spec":{"replicas":0}}`, false, ""},
		{"deleted", "conch-2", `{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"},"spec":{"replicas":1}}`, false, ""},
		{"numbers from 1 on", "conch-3", `{"spec":{"replicas":3,"ordinals":{"start":1}}}`, false, ""},
		{"numbers from 1 on, scaled down", "conch-3", `{"spec":{"replicas":2,"ordinals":{"start":1}}}`, true, ""},
		{"without permission", "conch-2", "", false, "403"},
		{"invalid API response", "conch-2", "<html>", false, "invalid character"},
		{"another pod", "other-2", `{"spec":{"replicas":1}}`, false, "does not match a pod of the StatefulSet conch"},
	} {
		answer = x.answer
		out, err := set.excludesPod(t.Context(), x.pod)
		if out != x.out {
			t.Errorf("%s: excludesPod(%s) = %t, want %t", x.why, x.pod, out, x.out)
		}
		expectError(t, x.why, err, x.says)
	}
	if want := "/apis/apps/v1/namespaces/locks/statefulsets/conch Bearer secret"; asked != want {
		t.Errorf("the request's path and authorization are %q, want %q", asked, want)
	}
}
