package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/raftnode"
)

const (
	// leaveTimeout limits the time to check for a scale-down and to leave the cluster. Kubernetes kills a pod 30 s after asking
	// it to stop.
	leaveTimeout = 15 * time.Second
	// leavingMarkerFile is created in the data directory when the node asks to be removed from the cluster.
	leavingMarkerFile = "leaving"
)

// statefulSet is the Kubernetes StatefulSet that runs this process as the pod NAME-ORDINAL. Pods that a scale-down removes do
// not come back, so their nodes leave the cluster. Nodes stay members if their pod is restarted or moved, or if the set is
// scaled to 0, because those pods return with their data.
type statefulSet struct {
	name string // empty if the process does not run in a StatefulSet
	api  kubernetesAPI
}

func findStatefulSet(getenv func(string) (string, bool), root fs.FS) statefulSet {
	name, _ := getenv("CONCH_STATEFULSET")
	return statefulSet{name: name, api: findKubernetesAPI(getenv, root)}
}

// excludesPod reports whether the StatefulSet was scaled down so far that the pod will not be recreated.
func (s statefulSet) excludesPod(ctx context.Context, pod string) (bool, error) {
	ordinal, err := strconv.Atoi(strings.TrimPrefix(pod, s.name+"-"))
	if err != nil || ordinal < 0 {
		return false, fmt.Errorf("the node name %s does not match a pod of the StatefulSet %s", pod, s.name)
	}
	now, err := s.fetch(ctx)
	if err != nil {
		return false, err
	}
	first := now.Spec.Ordinals.Start
	return now.Metadata.DeletionTimestamp == "" && now.Spec.Replicas > 0 && (ordinal < first || ordinal >= first+now.Spec.Replicas), nil
}

// statefulSetResource holds the fields that are needed from a StatefulSet in the Kubernetes API.
type statefulSetResource struct {
	Metadata struct{ DeletionTimestamp string }
	Spec     struct {
		Replicas int
		Ordinals struct{ Start int }
	}
}

func (s statefulSet) fetch(ctx context.Context) (now statefulSetResource, err error) {
	namespace, err := s.api.readServiceAccount("namespace")
	if err != nil {
		return now, err
	}
	now.Spec.Replicas = 1 // Kubernetes defaults to one replica if the field is absent
	err = s.api.get(ctx, "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/"+s.name, &now)
	return now, err
}

// leaveIfScaledDown removes a node from its cluster if its pod will not be recreated. It reports whether the node has left and
// stopped.
func (h *Host) leaveIfScaledDown(s Spec, n Node) bool {
	if h.statefulSet.name == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	out, err := h.statefulSet.excludesPod(ctx, s.Name)
	if err != nil {
		n.Log().Warn().Err(err).Str("statefulset", h.statefulSet.name).
			Msg("cannot check whether the StatefulSet was scaled down; this node remains a member")
		return false
	}
	if !out {
		return false
	}
	n.Log().Info().Str("statefulset", h.statefulSet.name).Msg("the StatefulSet was scaled down; leaving the cluster")
	err = os.WriteFile(filepath.Join(s.DataDir, leavingMarkerFile), nil, 0o600)
	if err == nil {
		err = n.Leave(ctx)
	}
	if err != nil {
		n.Log().Error().Err(err).Str("remedy", shellcmd.Format("conch members remove %s", s.Name)).
			Msg("cannot leave the cluster after the scale-down; this node remains a member")
	}
	return err == nil
}

// wipeIfLeft reports whether a node stopped, or failed to start, because it was removed at its own request. In that case
// wipeIfLeft empties the data directory, so that the node can join again after a scale-up.
func wipeIfLeft(s Spec, ended error) (bool, error) {
	mark := filepath.Join(s.DataDir, leavingMarkerFile)
	if _, err := os.Stat(mark); err != nil || !errors.Is(ended, raftnode.ErrRemoved) {
		return false, nil
	}
	entries, err := os.ReadDir(s.DataDir)
	if err != nil {
		return false, err
	}
	// Delete the files that record the removal last, so that an interrupted cleanup is repeated.
	last := []string{"identity", leavingMarkerFile}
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
