package main

import (
	"bytes"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	cyclonedx "github.com/CycloneDX/cyclonedx-go"
)

// writeSBOM writes the software bill of materials, from the build information that is embedded in the binaries.
func writeSBOM(r *artifacts, _ string) error {
	linked := map[string]cyclonedx.Component{}
	add := func(path, version string) {
		purl := "pkg:golang/" + path + "@" + version
		linked[purl] = cyclonedx.Component{
			BOMRef:     purl,
			Type:       cyclonedx.ComponentTypeLibrary,
			Name:       path,
			Version:    version,
			PackageURL: purl,
		}
	}
	for _, p := range r.binaries {
		add("std", strings.TrimPrefix(p.info.GoVersion, "go"))
		for _, m := range p.info.Deps {
			if m.Replace != nil {
				m = &debug.Module{Path: m.Replace.Path, Version: m.Replace.Version}
			}
			add(m.Path, m.Version)
		}
	}
	self := "pkg:golang/github.com/conch-lock/conch@v" + r.version
	var list []cyclonedx.Component
	refs := slices.Sorted(maps.Keys(linked))
	for _, ref := range refs {
		list = append(list, linked[ref])
	}
	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{
		Timestamp: r.commitTime.UTC().Format(time.RFC3339),
		Component: &cyclonedx.Component{
			BOMRef: self, Type: cyclonedx.ComponentTypeApplication, Name: "conch", Version: r.version, PackageURL: self,
			Licenses: &cyclonedx.Licenses{{License: &cyclonedx.License{ID: "Apache-2.0"}}},
		},
	}
	bom.Components, bom.Dependencies = &list, &[]cyclonedx.Dependency{{Ref: self, Dependencies: &refs}}
	var text bytes.Buffer
	if err := cyclonedx.NewBOMEncoder(&text, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return err
	}
	return r.writeFile("conch-"+r.version+".cdx.json", text.Bytes())
}
