package main

import (
	"context"
	_ "embed"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/conch-lock/conch/testkit/cluster"
)

// etcdctlScript has one shell command on each line.
//
//go:embed answers.txt
var etcdctlScript string

// normalizations replace the output that differs between any two servers: IDs, durations, and the log of etcdctl.
var normalizations = []struct {
	text *regexp.Regexp
	is   string
}{
	{regexp.MustCompile(`(?m)^\{"level".*\n`), ""},
	{regexp.MustCompile(`"?(cluster|member)_?id"? ?: ?\d+`), "$1"},
	{regexp.MustCompile(`"(Cluster|Member)ID" : \d+`), "$1"},
	{regexp.MustCompile(`\b[0-9a-f]{10,16}\b`), "ID"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDRESS"},
	{regexp.MustCompile(`took = \S+|took \S+|remaining\(\d+s\)`), "TIME"},
}

// compareEtcdctlOutput runs the same etcdctl commands against etcd and conch serve, and describes each difference in the output.
func compareEtcdctlOutput(ctx context.Context, programs string) (differences []string, err error) {
	etcd, err := startEmbeddedEtcd(filepath.Join(programs, "answers-etcd"))
	if err != nil {
		return nil, err
	}
	defer etcd.Close()
	dir := filepath.Join(programs, "answers-conch")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	conch, err := cluster.New(cluster.Config{Binary: filepath.Join(programs, "conch"), Dir: dir, Nodes: 1})
	if err != nil {
		return nil, err
	}
	defer conch.Close()
	if err := conch.Start(ctx); err != nil {
		return nil, err
	}
	for line := range strings.SplitSeq(etcdctlScript, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		want := normalizedOutput(ctx, programs, etcd.Clients[0].Addr().String(), line)
		got := normalizedOutput(ctx, programs, conch.Endpoints()[0], line)
		if want != got {
			differences = append(differences, fmt.Sprintf("%s\n--- etcd\n%s--- conch\n%s", line, want, got))
		}
	}
	return differences, ctx.Err()
}

// startEmbeddedEtcd starts an etcd server in this process.
func startEmbeddedEtcd(dir string) (*embed.Etcd, error) {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync = dir, true
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	anywhere := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.ListenClientUrls, cfg.ListenPeerUrls = anywhere, anywhere
	server, err := embed.StartEtcd(cfg)
	if err != nil {
		return nil, err
	}
	select {
	case <-server.Server.ReadyNotify():
		return server, nil
	case <-time.After(time.Minute):
		server.Close()
		return nil, fmt.Errorf("etcd was not ready within a minute")
	}
}

// normalizedOutput runs a shell command, and returns its normalized output and exit status.
func normalizedOutput(ctx context.Context, programs, endpoint, line string) string {
	c := exec.CommandContext(ctx, "sh", "-c", line)
	c.Env = append(os.Environ(), "PATH="+programs+":"+os.Getenv("PATH"), "ETCDCTL_ENDPOINTS="+endpoint)
	out, err := c.CombinedOutput()
	text := string(out)
	if err != nil {
		text += err.Error() + "\n"
	}
	for _, d := range normalizations {
		text = d.text.ReplaceAllString(text, d.is)
	}
	return text
}
