package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

const (
	rootModule = "github.com/conch-lock/conch"
	gocronDir  = "sdk/gocron"
)

// goModule is a version of a module in this repository.
type goModule struct {
	dir      string // empty for the root module
	version  string
	revision string // a Git revision
}

// buildGoModules builds a Go module proxy directory with the importable modules. With that directory, `go get` works where
// the repository is unreachable (https://go.dev/ref/mod#goproxy-protocol). The modules come from Git unchanged, because a
// go.sum file must fit both the proxy directory and the tags.
func buildGoModules(r *artifacts, source string) error {
	proxy, version := filepath.Join(filepath.Dir(source), "goproxy"), "v"+r.version
	required, err := gocronRequirement(source)
	if err != nil {
		return err
	}
	for _, m := range []goModule{required, {"", version, "HEAD"}, {gocronDir, version, "HEAD"}} {
		files, err := m.proxyFiles()
		if err != nil {
			return fmt.Errorf("%s@%s needs a clone with its history: %w", m.path(), m.version, err)
		}
		files["list"] = []byte(version + "\n")
		if err := writeFiles(filepath.Join(proxy, m.path(), "@v"), files); err != nil {
			return err
		}
	}
	return r.writeTarball("conch-"+r.version+"-goproxy.tar.gz", [2]string{proxy, "goproxy"})
}

// gocronRequirement returns the version of the root module that sdk/gocron requires.
func gocronRequirement(source string) (goModule, error) {
	name := filepath.Join(source, gocronDir, "go.mod")
	text, err := os.ReadFile(name)
	if err != nil {
		return goModule{}, err
	}
	file, err := modfile.ParseLax(name, text, nil)
	if err != nil {
		return goModule{}, err
	}
	for _, required := range file.Require {
		if required.Mod.Path != rootModule {
			continue
		}
		m := goModule{version: required.Mod.Version, revision: required.Mod.Version}
		if module.IsPseudoVersion(m.version) {
			m.revision, err = module.PseudoVersionRev(m.version)
		}
		return m, err
	}
	return goModule{}, fmt.Errorf("%s does not require %s", name, rootModule)
}

// requireCurrentSDK checks that users of sdk/gocron alone get the fixes of this version: no package that sdk/gocron imports has changed
// since the commit that it requires.
func requireCurrentSDK(clone string) error {
	clone, err := filepath.Abs(clone)
	if err != nil {
		return err
	}
	required, err := gocronRequirement(clone)
	if err != nil {
		return err
	}
	imported, err := commandOutput("go", "list", "-C", filepath.Join(clone, gocronDir), "-deps", ".")
	if err != nil {
		return err
	}
	diff := []string{"-C", clone, "diff", "--name-only", required.revision, "HEAD", "--", ":!*_test.go", ":!" + gocronDir}
	for importPath := range strings.FieldsSeq(imported) {
		if dir, ok := strings.CutPrefix(importPath, rootModule+"/"); ok {
			diff = append(diff, ":(glob)"+dir+"/*.go")
		}
	}
	changed, err := commandOutput("git", diff...)
	if err == nil && changed != "" {
		err = fmt.Errorf("sdk/gocron requires the commit %s, but these files have changed since: run make pin-sdk, and commit\n%s",
			required.revision, changed)
	}
	return err
}

func (m goModule) path() string { return path.Join(rootModule, m.dir) }

// proxyFiles returns the files with which a module proxy serves the version.
func (m goModule) proxyFiles() (map[string][]byte, error) {
	repository, err := filepath.Abs("..")
	if err != nil {
		return nil, err
	}
	var content bytes.Buffer
	if err := zip.CreateFromVCS(&content, module.Version{Path: m.path(), Version: m.version}, repository, m.revision, m.dir); err != nil {
		return nil, err
	}
	mod, err := exec.Command("git", "show", m.revision+":"+path.Join(m.dir, "go.mod")).Output()
	if err != nil {
		return nil, fmt.Errorf("git show: %w", err)
	}
	committed, err := exec.Command("git", "log", "-1", "--no-show-signature", "--format=format:%cI", m.revision).Output()
	if err != nil {
		return nil, fmt.Errorf("git log: %w", err)
	}
	info, err := json.Marshal(map[string]string{"Version": m.version, "Time": string(committed)})
	return map[string][]byte{m.version + ".info": info, m.version + ".mod": mod, m.version + ".zip": content.Bytes()}, err
}
