package main

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"time"
)

// target is a platform for which binaries are built.
type target struct{ os, arch string }

func (t target) String() string { return t.os + "-" + t.arch }

// archiveName returns the name of the platform's archive. The name follows `uname -s` and `uname -m`, so that one command
// downloads the right archive.
func (t target) archiveName() string {
	machine := map[string]string{"amd64": "x86_64", "arm64": "arm64"}[t.arch]
	switch {
	case t.os == "windows":
		return "conch-Windows-" + machine + ".zip"
	case t.os == "linux" && t.arch == "arm64":
		machine = "aarch64"
	}
	return "conch-" + map[string]string{"linux": "Linux", "darwin": "Darwin"}[t.os] + "-" + machine + ".tar.gz"
}

// builtBinary is a conch binary with its metadata.
type builtBinary struct {
	target
	dir        string // contains the binary and NOTICE
	file       string // conch, or conch.exe
	version    string
	commitTime time.Time // the timestamp of all packed files
	info       *debug.BuildInfo
}

// buildBinary compiles conch without cgo, so that the binary runs on every distribution of the platform.
func buildBinary(t target, dir, version string) (*builtBinary, error) {
	p := &builtBinary{target: t, dir: dir, file: "conch", version: version}
	if t.os == "windows" {
		p.file += ".exe"
	}
	binary := filepath.Join(dir, p.file)
	cmd := exec.Command("go", "build", "-buildvcs=true", "-trimpath", "-ldflags",
		"-s -w -X github.com/conch-lock/conch/cmd/conch/cli.Release="+version, "-o", binary, "./cmd/conch")
	cmd.Dir = ".."
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+t.os, "GOARCH="+t.arch)
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("go build: %w\n%s", err, out)
	}
	var err error
	p.info, err = buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	committed, err := commandOutput("git", "log", "-1", "--format=%cI")
	if err == nil {
		p.commitTime, err = time.Parse(time.RFC3339, committed)
	}
	if err != nil {
		return nil, fmt.Errorf("packages are built in a clone of the repository, with git installed: %w", err)
	}
	return p, writeNotice(p.info.Deps, filepath.Join(dir, "NOTICE"))
}
