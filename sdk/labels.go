package sdk

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/bounds"
)

func checkLabels(op string, labels map[string]string) error {
	if len(labels) > bounds.Labels {
		return invalid(op, "", "too many labels: %d (limit %d)", len(labels), bounds.Labels)
	}
	for k, v := range labels {
		if k == "" || !bounds.Text(k, bounds.LabelKey) {
			return invalid(op, "", "invalid label %q: the key must be 1 to %d bytes of UTF-8", shorten(k), bounds.LabelKey)
		}
		if !bounds.Text(v, bounds.LabelValue) {
			return invalid(op, "", "invalid label %q: the value must be at most %d bytes of UTF-8, got %d", k, bounds.LabelValue, len(v))
		}
	}
	return nil
}

// ownLabels tell operators where a client runs: its host, process and program, and the name that it was given.
func ownLabels(name string) map[string]string {
	host, _ := os.Hostname() // without it the others still help
	labels := map[string]string{"client": name, "host": host, "pid": strconv.Itoa(os.Getpid())}
	if len(os.Args) > 0 {
		labels["cmd"] = filepath.Base(os.Args[0])
	}
	for k, v := range labels {
		if labels[k] = strings.ToValidUTF8(v, "?"); v == "" || len(labels[k]) > bounds.LabelValue {
			delete(labels, k)
		}
	}
	return labels
}

// labelled returns what to send as the labels of a claim: a cell of level 4 gives a claim without any those of its session.
func (s *Session) labelled(given map[string]string) map[string]string {
	if len(given) == 0 {
		return nil
	}
	return withLabels(given, s.labels)
}

// withLabels adds labels to those that the user has given, as far as there is room.
func withLabels(given, more map[string]string) map[string]string {
	if len(given) == 0 {
		return more
	}
	out, size := maps.Clone(given), 0
	for k, v := range given {
		size += len(k) + len(v)
	}
	for _, k := range slices.Sorted(maps.Keys(more)) {
		_, there := given[k]
		if there || len(out) == bounds.Labels || size+len(k)+len(more[k]) > bounds.LabelBytes {
			continue
		}
		out[k] = more[k]
		size += len(k) + len(more[k])
	}
	return out
}
