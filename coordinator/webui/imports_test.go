package webui

import (
	"regexp"
	"slices"
	"testing"
)

func TestScriptsHaveNoImportCycle(t *testing.T) {
	imports := regexp.MustCompile(`(?m)^(?:import|export) .* from '\./(.+)';$`)
	checked := map[string]bool{}
	var visit func(path []string)
	visit = func(path []string) {
		name := path[len(path)-1]
		if slices.Index(path, name) < len(path)-1 {
			t.Fatalf("the scripts have the import cycle %q, want none", path)
		}
		if !checked[name] {
			for _, match := range imports.FindAllSubmatch(readAssets()[name].plain, -1) {
				visit(append(path, string(match[1])))
			}
			checked[name] = true
		}
	}
	for name := range readAssets() {
		visit([]string{name})
	}
}
