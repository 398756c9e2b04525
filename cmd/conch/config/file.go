package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
)

// maxFile bounds a configuration file.
const maxFile = 1 << 20

// File reads a TOML file of settings and returns each value in the form of its flag: a list
// as its elements and a table as name=value, separated by commas. It refuses unknown keys.
func File(path string, known []string) (map[string]string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("configuration file: %w", err)
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("configuration file %s must be at most %d bytes, got %d", path, maxFile, info.Size())
	}
	text, err := ReadText(path)
	if err != nil {
		return nil, fmt.Errorf("configuration file: %w", err)
	}
	return parse(path, string(text), known)
}

// parse reads the text of a file.
func parse(path, text string, known []string) (map[string]string, error) {
	if err := shallow(text); err != nil {
		return nil, fmt.Errorf("configuration file %s: %w", path, err)
	}
	var tree map[string]any
	if _, err := toml.Decode(text, &tree); err != nil {
		var syntax toml.ParseError
		if errors.As(err, &syntax) {
			err = unreadable(text, syntax, known)
		}
		return nil, fmt.Errorf("configuration file %s: %w", path, err)
	}
	out := make(map[string]string, len(tree))
	for _, key := range slices.Sorted(maps.Keys(tree)) {
		if _, section := tree[key].(map[string]any); section && !slices.Contains(known, key) {
			return nil, fmt.Errorf("configuration file %s: unknown section [%s]: all settings are top-level, so remove that line", path, key)
		}
		if !slices.Contains(known, key) {
			return nil, fmt.Errorf("configuration file %s: unknown key %q%s", path, key, suggestion(key, known))
		}
		value, err := asFlag(key, tree[key])
		if err != nil {
			return nil, fmt.Errorf("configuration file %s: %s: %w", path, key, err)
		}
		out[key] = value
	}
	return out, nil
}

// maxDepth bounds the brackets that are open at a time. No setting needs three.
const maxDepth = 64

// shallow refuses a text that nests deep: package toml does not bound that, and would
// take minutes and a gigabyte for it. Brackets in strings and comments count, too: few
// files have many.
func shallow(text string) error {
	depth := 0
	for _, c := range []byte(text) {
		switch c {
		case '[', '{':
			depth++
		case ']', '}':
			depth = max(0, depth-1)
		}
		if depth > maxDepth {
			return fmt.Errorf("brackets are nested more than %d levels deep", maxDepth)
		}
	}
	return nil
}

// asFlag returns the TOML value of a setting in the form of its flag. It refuses a value of
// another type than the setting's.
func asFlag(key string, v any) (string, error) {
	switch key {
	case KeyJoin, KeyRejoin, KeyAdminSocket:
		if b, ok := v.(bool); ok {
			return strconv.FormatBool(b), nil
		}
		return "", fmt.Errorf("must be true or false without quotes, got %s%s", show(v), instead(key, v))
	case KeyMaxLevel, KeyQuota, KeyHistoryRevs:
		if n, ok := v.(int64); ok {
			return strconv.FormatInt(n, 10), nil
		}
	case KeyAllowHost, KeyAllowOrigin, KeyBootstrapWithout, KeyFoundWithout:
		if list, ok := v.([]any); ok {
			return listAsFlag(list)
		}
	case KeyInitialCluster:
		switch v := v.(type) {
		case []any:
			return listAsFlag(v)
		case map[string]any:
			return tableAsFlag(v)
		}
	}
	if s, ok := v.(string); ok {
		return s, nil
	}
	if key == KeyInitialCluster {
		return "", fmt.Errorf("must be a string, a list of strings or a table of strings, got %s", show(v))
	}
	if n, ok := v.(int64); ok && key == KeyHistoryAge {
		_, err := Duration(strconv.FormatInt(n, 10))
		return "", fmt.Errorf("must be a quoted string, got %d: %w", n, err)
	}
	return "", fmt.Errorf("must be a quoted string, got %s%s", show(v), instead(key, v))
}

func listAsFlag(list []any) (string, error) {
	parts := make([]string, len(list))
	for i, e := range list {
		s, ok := e.(string)
		if !ok {
			return "", fmt.Errorf("element %d must be a string, got %s", i+1, show(e))
		}
		parts[i] = s
	}
	return strings.Join(parts, ","), nil
}

func tableAsFlag(table map[string]any) (string, error) {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(table)) {
		s, ok := table[k].(string)
		if !ok || !strings.Contains(s, ":") {
			return "", fmt.Errorf("%s must be a node's address in quotes, got %s; put other settings above the line [%s]", k, show(table[k]), KeyInitialCluster)
		}
		parts = append(parts, k+"="+s)
	}
	return strings.Join(parts, ","), nil
}

// show formats a value for a message: a string in quotes, and long ones cut.
func show(v any) string {
	text := fmt.Sprintf("%v", v)
	if s, ok := v.(string); ok {
		text = strconv.Quote(s)
	}
	if r := []rune(text); len(r) > 64 {
		return string(r[:64]) + "…"
	}
	return text
}

// suggestion names the known key that is most similar, or all of them.
func suggestion(key string, known []string) string {
	known = slices.DeleteFunc(slices.Clone(known), func(k string) bool { return k == KeyFoundWithout }) // a hidden alias
	if near := Nearest(keyLike(key), known); len(near) > 0 {
		return fmt.Sprintf(": did you mean %q?", near[0])
	}
	sorted := slices.Sorted(slices.Values(known))
	return ": valid keys are " + strings.Join(sorted, ", ")
}
