package cli

import (
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/conch-lock/conch/bounds"
)

// ownLabels describe this process to other users: host, pid, user and cmd. cmd is the
// name of the program; its arguments, which may hold secrets, are added on request.
func ownLabels(cmd []string, withArgs bool) map[string]string {
	labels := map[string]string{"pid": strconv.Itoa(os.Getpid())}
	if host, err := os.Hostname(); err == nil {
		labels["host"] = fit(host)
	}
	if name := userName(); name != "" {
		labels["user"] = fit(name)
	}
	switch {
	case len(cmd) == 0:
	case withArgs:
		labels["cmd"] = fit(strings.Join(cmd, " "))
	default:
		labels["cmd"] = fit(filepath.Base(cmd[0]))
	}
	return labels
}

// operator names the user in the history of what a command ends for another client.
func operator() string {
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

// fit makes s a label's value: UTF-8, cut at its bound.
func fit(s string) string {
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
