package main

import (
	"bytes"
	"text/template"
)

// buildHomebrewFormula writes the formula with which Homebrew installs the archives of this release. The formula belongs
// in the repository of a tap.
func buildHomebrewFormula(r *artifacts, _ string) error {
	type download struct{ URL, Sum string }
	page := struct {
		Version, Address string
		Systems          map[string]map[string]download // keyed by Homebrew's platform names
	}{r.version, repositoryURL, map[string]map[string]download{}}
	for _, p := range r.binaries {
		system := map[string]string{"darwin": "macos", "linux": "linux"}[p.os]
		if system == "" {
			continue
		}
		sum, err := r.fileSHA256(p.archiveName())
		if err != nil {
			return err
		}
		if page.Systems[system] == nil {
			page.Systems[system] = map[string]download{}
		}
		page.Systems[system][map[string]string{"amd64": "intel", "arm64": "arm"}[p.arch]] = download{
			repositoryURL + "/releases/download/v" + r.version + "/" + p.archiveName(), sum,
		}
	}
	var text bytes.Buffer
	t, err := template.ParseFiles("files/conch.rb")
	if err == nil {
		err = t.Execute(&text, page)
	}
	if err != nil {
		return err
	}
	return r.writeFile("conch.rb", text.Bytes())
}
