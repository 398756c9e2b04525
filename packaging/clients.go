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

// pythonBuild builds the wheel and the source archive into the directory in its first argument, and prints their names. It calls
// the build backend of pyproject.toml, which it installs into a temporary directory if Python lacks it.
const pythonBuild = `
import importlib.util, re, subprocess, sys, tempfile
with tempfile.TemporaryDirectory() as tools:
    if not importlib.util.find_spec("hatchling"):
        requirement = re.search('"(hatchling[<>=].*?)"', open("pyproject.toml").read())[1]
        subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--target", tools, requirement], stdout=sys.stderr, check=True)
        sys.path.insert(0, tools)
    from hatchling import build
    print(build.build_wheel(sys.argv[1]), build.build_sdist(sys.argv[1]))
`

// pythonClient makes the packages that pip installs.
func pythonClient(r *results, source string) error {
	dir := filepath.Join(source, "clients", "python")
	if err := replaceOnce(filepath.Join(dir, "src", "conch", "__init__.py"), `"`+cli.Release+`"`, `"`+pythonVersion(r.version)+`"`); err != nil {
		return err
	}
	out, err := filepath.Abs(r.out)
	if err != nil {
		return err
	}
	cmd := exec.Command("python3", "-B", "-c", pythonBuild, out)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	made, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("python3 needs pip or hatchling to build the client: %w", err)
	}
	for _, name := range bytes.Fields(made) {
		r.add(string(name))
	}
	return nil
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
