package app

import (
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/conch-lock/conch/internal/bounds"
)

// ProcessLabels returns the session labels that describe this process: host, pid, user and cmd. The cmd label includes the
// arguments only if withArgs is set, because they may contain secrets.
func ProcessLabels(cmd []string, withArgs bool) map[string]string {
	labels := map[string]string{"pid": strconv.Itoa(os.Getpid())}
	if host, err := os.Hostname(); err == nil {
		labels["host"] = TruncateLabelValue(host)
	}
	if name := userName(); name != "" {
		labels["user"] = TruncateLabelValue(name)
	}
	switch {
	case len(cmd) == 0:
	case withArgs:
		labels["cmd"] = TruncateLabelValue(strings.Join(cmd, " "))
	default:
		labels["cmd"] = TruncateLabelValue(filepath.Base(cmd[0]))
	}
	return labels
}

// OperatorName returns user@host, which the history records when a command ends another client's lock or session.
func OperatorName() string {
	who := userName()
	if host, err := os.Hostname(); err == nil {
		who += "@" + host
	}
	who = strings.ToValidUTF8(who, "?")
	return who[:min(len(who), bounds.Operator)]
}

func userName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return os.Getenv("USER")
}

// TruncateLabelValue converts s to valid UTF-8, and truncates it to the maximum length of a label value.
func TruncateLabelValue(s string) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) <= bounds.LabelValue {
		return s
	}
	end := bounds.LabelValue - len("…")
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "…"
}
