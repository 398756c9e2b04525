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

// pythonBuild is a script that builds the wheel and the source archive into the directory in the first argument, and
// prints the file names. The script calls the build backend of pyproject.toml, and installs the backend into a temporary
// directory if necessary.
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

// buildPythonClient makes the packages that pip installs.
func buildPythonClient(r *artifacts, source string) error {
	if err := rewriteReadmeLinks(source, "clients/python", r.version); err != nil {
		return err
	}
	dir := filepath.Join(source, "clients", "python")
	if err := replaceOnce(
		filepath.Join(dir, "src", "conch", "__init__.py"), `"`+cli.Release+`"`, `"`+pythonVersion(r.version)+`"`,
	); err != nil {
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
		return fmt.Errorf("python3 needs pip, or hatchling 1.27 or newer, to build the client: %w", err)
	}
	for name := range bytes.FieldsSeq(made) {
		r.addName(string(name))
	}
	return nil
}

// pythonVersion converts a version to the format of PEP 440, because pip treats a hyphen in a wheel's name as a field
// separator.
func pythonVersion(version string) string {
	return strings.NewReplacer("-alpha.", "a", "-beta.", "b", "-rc.", "rc").Replace(version)
}

// buildNodeClient builds the npm package, which is an archive of the files that package.json lists, in the directory package.
func buildNodeClient(r *artifacts, source string) error {
	if err := rewriteReadmeLinks(source, "clients/node", r.version); err != nil {
		return err
	}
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
	return r.writeTarball(about.Name+"-"+r.version+".tgz", parts...)
}
