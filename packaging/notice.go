package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
)

// writeNotice writes the licenses of the linked modules and of Go itself, as the licenses require for binary
// distributions.
func writeNotice(modules []*debug.Module, file string) error {
	var text bytes.Buffer
	text.WriteString("Conch is licensed under the Apache License, Version 2.0. It contains the following software.\n")
	root, err := commandOutput("go", "env", "GOROOT")
	if err != nil {
		return err
	}
	if err := appendLicenses(&text, "Go", root); err != nil {
		return err
	}
	for _, m := range modules {
		dir, err := commandOutput("go", "list", "-m", "-f", "{{.Dir}}", m.Path)
		if err != nil {
			return err
		}
		if err := appendLicenses(&text, m.Path+" "+m.Version, dir); err != nil {
			return err
		}
	}
	return os.WriteFile(file, text.Bytes(), 0o644)
}

// appendLicenses appends the license and notice files of a directory. A module without such a file may not be distributed,
// and causes an error.
func appendLicenses(text *bytes.Buffer, name, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	found := false
	for _, e := range entries {
		base := strings.ToUpper(strings.TrimSuffix(e.Name(), filepath.Ext(e.Name())))
		if e.IsDir() || (base != "LICENSE" && base != "LICENCE" && base != "COPYING" && base != "NOTICE" && base != "PATENTS") {
			continue
		}
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		found = true
		fmt.Fprintf(text, "\n%s\n%s: %s\n\n%s\n", strings.Repeat("-", 78), name, e.Name(), bytes.TrimSpace(content))
	}
	if !found {
		return fmt.Errorf("%s has no license file in %s", name, dir)
	}
	return nil
}

// commandOutput runs a command in the main module, and returns the command's output.
func commandOutput(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = ".."
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}
