// Command schema generates the tables from which the Python and Node clients encode and decode protobuf, and the test vectors that
// compare both codecs with Go's. It reads the descriptors of package api. make generate runs it in the root of the repository.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if err := writeOutputs("clients"); err != nil {
		fmt.Fprintln(os.Stderr, "schema:", err)
		os.Exit(1)
	}
}

func writeOutputs(dir string) error {
	files, err := outputs()
	if err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// outputs returns the generated files by their paths in the directory clients.
func outputs() (map[string]string, error) {
	s, err := collectSchema()
	if err != nil {
		return nil, err
	}
	vectors, err := s.vectors()
	if err != nil {
		return nil, err
	}
	return map[string]string{
		"python/src/conch/_schema.py": s.python(),
		"node/src/schema.mjs":         s.javaScript(),
		"schema/vectors.jsonl":        vectors,
	}, nil
}
