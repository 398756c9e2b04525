package host

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

const (
	// leavePatience bounds the time for which a node asks whether it is to leave, and leaves. Kubernetes ends a pod 30 s after
	// it told it to stop.
	leavePatience = 15 * time.Second
	askPatience   = 3 * time.Second
	// account has what Kubernetes gives a pod to call its API.
	account = "var/run/secrets/kubernetes.io/serviceaccount/"
	// leavingFile in the data directory of a node says that it has asked to be removed.
	leavingFile = "leaving"
)

// statefulSet is the one of Kubernetes that runs this process as NAME-ORDINAL. When it is scaled down, the pods that it leaves
// out do not come back, and their nodes leave the cluster. A pod that is restarted or moved comes back with its data, and so
// do all pods of one that is scaled to 0: their nodes stay members.
type statefulSet struct {
	name string // empty: none
	api  string // host:port
	root fs.FS
}

func findStatefulSet(getenv func(string) (string, bool), root fs.FS) statefulSet {
	name, _ := getenv("CONCH_STATEFULSET")
	host, _ := getenv("KUBERNETES_SERVICE_HOST")
	port, _ := getenv("KUBERNETES_SERVICE_PORT")
	return statefulSet{name: name, api: net.JoinHostPort(host, port), root: root}
}

// leavesOut reports whether the set was scaled down so far that a pod does not come back.
func (s statefulSet) leavesOut(ctx context.Context, pod string) (bool, error) {
	ordinal, err := strconv.Atoi(strings.TrimPrefix(pod, s.name+"-"))
	if err != nil || ordinal < 0 {
		return false, fmt.Errorf("the node name %s does not match a pod of the StatefulSet %s", pod, s.name)
	}
	now, err := s.read(ctx)
	if err != nil {
		return false, err
	}
	first := now.Spec.Ordinals.Start
	return now.Metadata.DeletionTimestamp == "" && now.Spec.Replicas > 0 && (ordinal < first || ordinal >= first+now.Spec.Replicas), nil
}

// set is what counts of a StatefulSet, as the API of Kubernetes has it.
type set struct {
	Metadata struct{ DeletionTimestamp string }
	Spec     struct {
		Replicas int
		Ordinals struct{ Start int }
	}
}

func (s statefulSet) read(ctx context.Context) (now set, err error) {
	var files [3]string
	for i, name := range []string{"namespace", "token", "ca.crt"} {
		text, err := fs.ReadFile(s.root, account+name)
		if err != nil {
			return now, err
		}
		files[i] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files[2])) {
		return now, fmt.Errorf("/%sca.crt contains no certificate", account)
	}
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	address := url.URL{Scheme: "https", Host: s.api, Path: "/apis/apps/v1/namespaces/" + files[0] + "/statefulsets/" + s.name}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), nil)
	if err != nil {
		return now, err
	}
	q.Header.Set("Authorization", "Bearer "+files[1])
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}
	defer transport.CloseIdleConnections()
	answer, err := (&http.Client{Transport: transport}).Do(q)
	if err != nil {
		return now, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, 4<<20))
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.200s", answer.Status, text)
	}
	now.Spec.Replicas = 1 // as in Kubernetes, if it is not set
	if err == nil {
		err = json.Unmarshal(text, &now)
	}
	return now, err
}

// leave takes a node out of its cluster if its pod does not come back. It reports whether the node has ended.
func (h *Host) leave(s Spec, n Node) bool {
	if h.set.name == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), leavePatience)
	defer cancel()
	out, err := h.set.leavesOut(ctx, s.Name)
	if err != nil {
		n.Log().Warn().Err(err).Str("statefulset", h.set.name).Msg("cannot check whether the StatefulSet was scaled down; this node remains a member")
		return false
	}
	if !out {
		return false
	}
	n.Log().Info().Str("statefulset", h.set.name).Msg("the StatefulSet was scaled down; leaving the cluster")
	err = os.WriteFile(filepath.Join(s.DataDir, leavingFile), nil, 0o600)
	if err == nil {
		err = n.Leave(ctx)
	}
	if err != nil {
		n.Log().Error().Err(err).Str("remedy", "conch members remove "+s.Name).Msg("cannot leave the cluster after the scale-down; this node remains a member")
	}
	return err == nil
}

// hasLeft reports whether a node has ended, or did not start, because it was removed at its own request. Its directory is then
// empty, so that the node can join again when the cluster is scaled up.
func hasLeft(s Spec, ended error) (bool, error) {
	mark := filepath.Join(s.DataDir, leavingFile)
	if _, err := os.Stat(mark); err != nil || !errors.Is(ended, raftnode.ErrRemoved) {
		return false, nil
	}
	entries, err := os.ReadDir(s.DataDir)
	if err != nil {
		return false, err
	}
	// What says that the node was removed goes last: if this is interrupted, it is done again.
	last := []string{"identity", leavingFile}
	for _, e := range entries {
		if e.Name() != last[0] && e.Name() != last[1] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.DataDir, e.Name())))
		}
	}
	for _, name := range last {
		if err == nil {
			err = os.Remove(filepath.Join(s.DataDir, name))
		}
	}
	return err == nil, err
}
