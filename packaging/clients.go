package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cli"
)

// pythonClient makes the packages that pip installs. The client builds itself, with Python alone.
func pythonClient(r *results, source string) error {
	dir := filepath.Join(source, "clients", "python")
	if err := replaceOnce(filepath.Join(dir, "build_conch.py"), `"`+cli.Release+`"`, `"`+pythonVersion(r.version)+`"`); err != nil {
		return err
	}
	out, err := filepath.Abs(r.out)
	if err != nil {
		return err
	}
	cmd := exec.Command("python3", "-c", "import sys, build_conch as b; print(b.build_wheel(sys.argv[1])); print(b.build_sdist(sys.argv[1]))", out)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
	cmd.Stderr = os.Stderr
	made, err := cmd.Output()
	for _, name := range bytes.Fields(made) {
		r.add(string(name))
	}
	return err
}

// pythonVersion spells a version as PEP 440 does: pip takes what follows a hyphen in the name of a wheel for another field.
func pythonVersion(version string) string {
	return strings.NewReplacer("-alpha.", "a", "-beta.", "b", "-rc.", "rc").Replace(version)
}

// nodeClient makes the package that npm installs: an archive of the files that package.json lists, in the folder package.
func nodeClient(r *results, source string) error {
	dir := filepath.Join(source, "clients", "node")
	if err := replaceOnce(filepath.Join(dir, "package.json"), `"version": "`+cli.Release+`"`, `"version": "`+r.version+`"`); err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(dir, "package.json"))
	if err != nil {
		return err
	}
	var about struct {
		Name  string
		Files []string
	}
	if err := json.Unmarshal(text, &about); err != nil {
		return fmt.Errorf("package.json: %w", err)
	}
	var parts [][2]string
	for _, name := range append([]string{"package.json"}, about.Files...) {
		parts = append(parts, [2]string{filepath.Join(dir, name), "package/" + name})
	}
	return r.packed(about.Name+"-"+r.version+".tgz", parts...)
}
