package released

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestOpenAPIIsCompatibleWithNewestRelease checks that every HTTP route, parameter, status code, JSON field and enum value of the newest
// release still exists with the same type, and that no existing route has a new required input.
func TestOpenAPIIsCompatibleWithNewestRelease(t *testing.T) {
	read := func(t *testing.T, root string) []string {
		text, err := os.ReadFile(filepath.Join(root, "docs", "openapi.json"))
		if err != nil {
			t.Fatal(err)
		}
		return openAPIFacts(t, string(text))
	}
	old := read(t, Newest().NeedSource(t))
	if len(old) < 500 {
		t.Fatalf("the released OpenAPI description has %d values to compare, want at least 500", len(old))
	}
	for _, change := range openAPIChanges(old, read(t, repositoryRoot(t))) {
		t.Errorf("incompatible HTTP API change since the release: %s", change)
	}
}

func TestOpenAPIDiffReportsOnlyBreakingChanges(t *testing.T) {
	const old = `{"paths": {"/a": {"get": {"summary": "A", "parameters": [{"in": "query", "name": "p", "schema": {"enum": ["X"]}}]}}}}`
	for _, test := range []struct{ from, to, want string }{
		{`"A"`, `"B"`, ""},
		{`["X"]`, `["W", "X"]`, ""},
		{`[{"in"`, `[{"in": "query", "name": "q"}, {"in"`, ""},
		{`{"/a"`, `{"/b": {"put": {"requestBody": {"required": true}}}, "/a"`, ""},
		{`["X"]`, `["Y"]`, "removed or changed: paths /a get parameters query:p schema enum = X"},
		{`"get"`, `"put"`, "removed or changed: paths /a get parameters query:p in = query"},
		{`"name": "p"`, `"name": "p", "required": true`, "newly required: paths /a get parameters query:p required = true"},
	} {
		changes := openAPIChanges(openAPIFacts(t, old), openAPIFacts(t, strings.Replace(old, test.from, test.to, 1)))
		if test.want == "" && len(changes) > 0 {
			t.Errorf("replacing %s by %s gives the changes %q, want none", test.from, test.to, changes)
		}
		if test.want != "" && !slices.Contains(changes, test.want) {
			t.Errorf("replacing %s by %s gives the changes %q, want %q among them", test.from, test.to, changes, test.want)
		}
	}
}

// openAPIChanges returns the differences between two lists of facts that can break a client.
func openAPIChanges(old, current []string) (changes []string) {
	for _, fact := range missingLines(old, current) {
		changes = append(changes, "removed or changed: "+fact)
	}
	for _, fact := range missingLines(current, old) {
		words := strings.Fields(fact)
		if !strings.HasPrefix(fact, "paths ") || !strings.HasSuffix(fact, " required = true") {
			continue
		}
		route := strings.Join(words[:3], " ") + " "
		if slices.ContainsFunc(old, func(fact string) bool { return strings.HasPrefix(fact, route) }) {
			changes = append(changes, "newly required: "+fact)
		}
	}
	return changes
}

// openAPIFacts flattens an OpenAPI description to one line for each value. It omits prose and the order of lists.
func openAPIFacts(t *testing.T, text string) (facts []string) {
	t.Helper()
	var document map[string]any
	if err := json.Unmarshal([]byte(text), &document); err != nil {
		t.Fatal(err)
	}
	delete(document, "info")
	var flatten func(path string, v any)
	flatten = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for key, value := range v {
				if _, isText := value.(string); isText && (key == "description" || key == "summary") {
					continue
				}
				flatten(path+" "+key, value)
			}
		case []any:
			for _, element := range v {
				if parameter, ok := element.(map[string]any); ok && parameter["in"] != nil {
					flatten(fmt.Sprintf("%s %s:%s", path, parameter["in"], parameter["name"]), element)
				} else {
					flatten(path, element)
				}
			}
		default:
			facts = append(facts, fmt.Sprintf("%s = %v", path[1:], v))
		}
	}
	flatten("", document)
	slices.Sort(facts)
	return facts
}
