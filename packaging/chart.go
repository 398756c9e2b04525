package main

import (
	"path/filepath"

	"github.com/conch-lock/conch/cmd/conch/cli"
)

// buildHelmChart packs the Helm chart as `helm package` does. files/kubernetes/conch.yaml is the chart's output with
// secretName=conch.
func buildHelmChart(r *artifacts, source string) error {
	dir := filepath.Join(source, "packaging", "files", "chart")
	for file, line := range map[string][2]string{
		"Chart.yaml": {"\nversion: " + cli.Release + "\nappVersion: " + cli.Release + "\n", "\nversion: " +
			r.version + "\nappVersion: " + r.version + "\n"},
		"values.yaml": {"\nimage: conch\n", "\nimage: conch:" + r.version + "\n"},
	} {
		if err := replaceOnce(filepath.Join(dir, file), line[0], line[1]); err != nil {
			return err
		}
	}
	return r.writeTarball("conch-"+r.version+".tgz", [2]string{dir, "conch"})
}
