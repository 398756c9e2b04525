package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

// conchRequirement matches the version of Conch that a nested module requires in its go.mod.
var conchRequirement = regexp.MustCompile(`github\.com/conch-lock/conch v\S+`)

// buildGoModules builds a Go module proxy directory with the importable modules. With that directory, `go get` works where
// the repository is unreachable (https://go.dev/ref/mod#goproxy-protocol).
func buildGoModules(r *artifacts, source string) error {
	proxy, version := filepath.Join(filepath.Dir(source), "goproxy"), "v"+r.version
	for path, below := range map[string]string{"github.com/conch-lock/conch": ".", "github.com/conch-lock/conch/sdk/gocron": "sdk/gocron"} {
		dir, to := filepath.Join(source, below), filepath.Join(proxy, path, "@v")
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err != nil {
			return err
		}
		mod = conchRequirement.ReplaceAll(mod, []byte("github.com/conch-lock/conch "+version))
		if err := os.WriteFile(filepath.Join(dir, "go.mod"), mod, 0o644); err != nil {
			return err
		}
		var content bytes.Buffer
		if err := zip.CreateFromDir(&content, module.Version{Path: path, Version: version}, dir); err != nil {
			return err
		}
		info, err := json.Marshal(map[string]string{"Version": version, "Time": r.commitTime.UTC().Format(time.RFC3339)})
		if err != nil {
			return err
		}
		if err := os.MkdirAll(to, 0o755); err != nil {
			return err
		}
		for name, text := range map[string][]byte{
			"list":            []byte(version + "\n"),
			version + ".info": info,
			version + ".mod":  mod,
			version + ".zip":  content.Bytes(),
		} {
			if err := os.WriteFile(filepath.Join(to, name), text, 0o644); err != nil {
				return err
			}
		}
	}
	return r.writeTarball("conch-"+r.version+"-goproxy.tar.gz", [2]string{proxy, "goproxy"})
}
