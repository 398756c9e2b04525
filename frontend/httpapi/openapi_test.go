package httpapi

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testnet"
)

var update = flag.Bool("update", false, "rewrite docs/openapi.json")

const descriptionFile = "../../docs/openapi.json"

// TestOpenAPIMatchesRoutes checks that the OpenAPI file matches the protobuf definitions and the routes, and that a node serves the same
// document.
func TestOpenAPIMatchesRoutes(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		if *update {
			if err := os.WriteFile(descriptionFile, buildOpenAPI(), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		file, err := os.ReadFile(descriptionFile)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(file, buildOpenAPI()) {
			t.Error("docs/openapi.json differs from the API definition: run go test ./frontend/httpapi -run TestOpenAPIMatchesRoutes -update")
		}
		_, node := newNode(t)
		_, served := call(t, "GET", node+"/openapi.json", "")
		text, err := json.Marshal(served)
		if err != nil {
			t.Fatal(err)
		}
		schemas := served["components"].(map[string]any)["schemas"].(map[string]any)
		for _, r := range strings.Split(string(text), `"$ref":"#/components/schemas/`)[1:] {
			if name, _, _ := strings.Cut(r, `"`); schemas[name] == nil {
				t.Errorf("the OpenAPI document refers to the schema %s, but does not define it", name)
			}
		}
		// Responses conform to their schemas.
		holder := follow(t, "POST", node+"/locks/a?labels=host=web1")
		holder.expect("granted")
		call(t, "PUT", node+"/keys/k", "\xff")
		for path, of := range map[string]string{
			"/locks":      "/locks",
			"/locks/a":    "/locks/{name}",
			"/sessions":   "/sessions",
			"/keys/k":     "/keys/{key}",
			"/locks/none": "",
		} {
			_, answer := call(t, "GET", node+path, "")
			schema := map[string]any{"$ref": "#/components/schemas/Error"}
			if of != "" {
				get := served["paths"].(map[string]any)[of].(map[string]any)["get"].(map[string]any)
				ok := get["responses"].(map[string]any)["200"].(map[string]any)
				schema = ok["content"].(map[string]any)["application/json"].(map[string]any)["schema"].(map[string]any)
			}
			if err := conforms(schemas, schema, answer); err != nil {
				t.Errorf("the response to GET %s violates its schema: %v; the response is %v", path, err, answer)
			}
		}
		if conforms(schemas, map[string]any{"$ref": "#/components/schemas/Error"}, map[string]any{"code": 1.0}) == nil {
			t.Error("the schema check accepted an error with a numeric code, want it rejected")
		}
	})
}

// conforms compares a value with its schema, as far as the description uses schemas.
func conforms(schemas, schema map[string]any, value any) error {
	if ref, ok := schema["$ref"].(string); ok {
		schema = schemas[strings.TrimPrefix(ref, "#/components/schemas/")].(map[string]any)
	}
	kind := ""
	switch v := value.(type) {
	case string:
		kind = "string"
	case bool:
		kind = "boolean"
	case float64:
		kind = "integer"
	case []any:
		kind = "array"
		for _, item := range v {
			if err := conforms(schemas, schema["items"].(map[string]any), item); err != nil {
				return err
			}
		}
	case map[string]any:
		kind = "object"
		properties, _ := schema["properties"].(map[string]any)
		for name, member := range v {
			of, known := properties[name].(map[string]any)
			if !known {
				of, known = schema["additionalProperties"].(map[string]any)
			}
			if !known {
				return fmt.Errorf("%s is not described", name)
			}
			if err := conforms(schemas, of, member); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if schema["type"] != kind {
		return fmt.Errorf("%v is of the type %s, not %v", value, kind, schema["type"])
	}
	return nil
}
