// Standin replaces the etcd binary in etcd's own test suites. It runs the conch binary from its own directory, with the same
// ports, data directory and certificates. It fails on a flag that has no counterpart in Conch and that a test could depend on.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// equivalentFlags maps etcd flags to the flags of conch serve that take the same value.
var equivalentFlags = map[string]string{
	"data-dir": "data-dir", "cert-file": "cert", "key-file": "key", "trusted-ca-file": "cacert",
	"peer-cert-file": "peer-cert", "peer-key-file": "peer-key", "peer-trusted-ca-file": "peer-cacert",
}

// ignoredFlags lists the etcd flags that no test depends on. These flags tune etcd's log, token signing and metrics address, or
// request what Conch does anyway.
var ignoredFlags = []string{
	"advertise-client-urls", "initial-advertise-peer-urls", "initial-cluster-token", "snapshot-count", "listen-metrics-urls",
	"strict-reconfig-check", "feature-gates", "max-concurrent-streams", "auth-token", "client-cert-auth",
	"peer-client-cert-auth", "peer-auto-tls", "watch-progress-notify-interval", "logger", "log-level",
}

func main() {
	if err := runConch(os.Args[1:]); err != nil {
		if ended, ok := errors.AsType[*exec.ExitError](err); ok {
			os.Exit(ended.ExitCode())
		}
		fmt.Fprintln(os.Stderr, "standin:", err)
		os.Exit(2)
	}
}

func runConch(args []string) error {
	flags := parseFlags(args)
	if _, asked := flags["version"]; asked {
		fmt.Println("etcd Version: 3.6.0")
		return nil
	}
	serve, err := translateFlags(flags)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := exec.Command(filepath.Join(filepath.Dir(self), "conch"), serve...)
	c.Stderr = os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // A suite kills only this process, not its children.
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	if err := c.Start(); err != nil {
		return err
	}
	go func() { // The goroutine ends with the process.
		for s := range signals {
			_ = c.Process.Signal(s)
		}
	}()
	announceReady(out)
	return c.Wait()
}

// announceReady prints etcd's readiness message when the node is ready.
func announceReady(out io.Reader) {
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "ready ") {
			fmt.Println("ready to serve client requests")
		}
	}
}

// parseFlags parses flags of the forms --name=value, --name value and --name.
func parseFlags(args []string) map[string]string {
	flags := map[string]string{}
	for i := 0; i < len(args); i++ {
		name, value, given := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if !given && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			i++
			value = args[i]
		}
		flags[name] = value
	}
	return flags
}

// translateFlags converts etcd's flags to the arguments of conch.
func translateFlags(flags map[string]string) ([]string, error) {
	serve := []string{"serve"}
	for name, value := range flags {
		switch as := equivalentFlags[name]; {
		case as != "":
			serve = append(serve, "--"+as+"="+value)
		case name == "name":
			serve = append(serve, "--name="+shortenName(value))
		case name == "listen-client-urls":
			serve = append(serve, "--listen-client="+firstHostPort(value))
		case name == "listen-peer-urls":
			serve = append(serve, "--listen-peer="+firstHostPort(value))
		case name == "initial-cluster":
			serve = append(serve, "--initial-cluster="+translateMembers(value))
		case name == "quota-backend-bytes":
			if n, err := strconv.ParseInt(value, 10, 64); err == nil && n > 0 {
				serve = append(serve, fmt.Sprintf("--quota=%d", max(n, 1<<20))) // The minimum quota is 1 MiB.
			}
		case name == "initial-cluster-state":
			if value == "existing" {
				serve = append(serve, "--join")
			}
		case !containsFlag(ignoredFlags, name):
			return nil, fmt.Errorf("--%s has no counterpart", name)
		}
	}
	return serve, nil
}

func containsFlag(list []string, name string) bool {
	for _, x := range list {
		if x == name || "experimental-"+x == name {
			return true
		}
	}
	return false
}

// firstHostPort returns the host and port of the first URL in a list.
func firstHostPort(urls string) string {
	first, _, _ := strings.Cut(urls, ",")
	if u, err := url.Parse(first); err == nil && u.Host != "" {
		return u.Host
	}
	return first
}

func translateMembers(list string) string {
	var out []string
	for m := range strings.SplitSeq(list, ",") {
		name, at, _ := strings.Cut(m, "=")
		out = append(out, shortenName(name)+"="+firstHostPort(at))
	}
	return strings.Join(out, ",")
}

// shortenName keeps the end of a long node name, because the names in a test differ at the end.
func shortenName(name string) string { return name[max(0, len(name)-64):] }
