package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/conch-lock/conch/internal/secretfile"
)

// typographyReplacer converts the typographic quotes, dashes and spaces of word processors and chats back to ASCII.
var typographyReplacer = strings.NewReplacer(
	"“", `"`, "”", `"`, "„", `"`, "‟", `"`, "«", `"`, "»", `"`, "″", `"`, "‘", "'", "’", "'", "‚", "'", "′", "'",
	"–", "-", "‑", "-", "\u00a0", " ", "\u202f", " ", "\u200b", "", "\r", "",
)

var (
	// assignmentPattern matches the start of a setting on a line: a separator, a key, and an equals sign or colon.
	assignmentPattern = regexp.MustCompile(`(?:^|[\s,;])(?:--)?["']?([A-Za-z][\w-]*)["']?\s*[=:]\s*`)
	commentPattern    = regexp.MustCompile(`\s#[^"']*$`)
)

// explainSyntaxError converts a TOML syntax error to a message for the user. For common mistakes, the message shows the
// corrected line.
func explainSyntaxError(text string, syntax toml.ParseError, known Schema) error {
	number := syntax.Position.Line
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		return errors.New(`the file looks like JSON, but must be TOML, with lines such as name = "n1"`)
	}
	lines := strings.Split(text, "\n")
	if number < 1 || number > len(lines) {
		return fmt.Errorf("line %d: %s", number, syntax.Message)
	}
	right := correctLine(lines[number-1], known)
	if len(right) == 0 || slices.Equal(right, lines[number-1:number]) || !fixesSyntaxError(lines, number, right) {
		return fmt.Errorf("line %d: %s", number, syntax.Message)
	}
	if len(right) > 1 {
		return fmt.Errorf("line %d has several settings: put each on its own line: %s", number, strings.Join(right, " and "))
	}
	return fmt.Errorf("line %d has a syntax error: write %s", number, right[0])
}

// correctLine returns a valid TOML line for each setting on a malformed line, or nil if the intent is unclear.
func correctLine(line string, known Schema) (right []string) {
	line = commentPattern.ReplaceAllString(typographyReplacer.Replace(line), "")
	var begins [][]int
	for _, at := range assignmentPattern.FindAllStringSubmatchIndex(line, -1) {
		if known.has(normalizeKey(line[at[2]:at[3]])) {
			begins = append(begins, at)
		}
	}
	for i, at := range begins {
		end := len(line)
		if i+1 < len(begins) {
			end = begins[i+1][0]
		}
		value := strings.TrimSpace(line[at[1]:end])
		if !strings.HasPrefix(value, `"`) && !strings.HasPrefix(value, "'") {
			value, _, _ = strings.Cut(value, " #")
		}
		key := normalizeKey(line[at[2]:at[3]])
		one, ok := formatAssignment(key, known.typeOf(key), strings.Trim(value, " \t,;"))
		if !ok {
			return nil
		}
		right = append(right, one)
	}
	return right
}

// normalizeKey converts spellings such as data_dir and CONCH_DATA_DIR to the setting's key, data-dir.
func normalizeKey(name string) string {
	return strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(name), "_", "-"), "conch-")
}

// formatAssignment returns the valid TOML line that sets key to a loosely written value. ok is false if the value is unclear,
// or looks like a secret.
func formatAssignment(key string, want valueType, value string) (line string, ok bool) {
	if list, isList := strings.CutPrefix(value, "["); isList {
		elements, err := SplitList(strings.Trim(list, "] "))
		if err != nil || len(elements) == 0 {
			return "", false
		}
		if want == listType {
			for i, e := range elements {
				elements[i] = quoteTOML(e)
			}
			return key + " = [" + strings.Join(elements, ", ") + "]", true
		}
		if len(elements) > 1 {
			return "", false
		}
		value = elements[0]
	}
	value = strings.Trim(value, `"' `)
	switch {
	case secretfile.LooksLikeSecret(value):
		return "", false
	case want == booleanType:
		on, err := ParseBool(value)
		return fmt.Sprintf("%s = %v", key, on), err == nil
	case key == KeyListenClient || key == KeyListenPeer || key == KeyListenMetrics:
		if value != "" && strings.Trim(value, "0123456789") == "" {
			value = "127.0.0.1:" + value
		}
	case want == durationType:
		if _, err := ParseDuration(value); err != nil {
			return "", false
		}
	case want == integerType:
		if value != "" && strings.Trim(value, "0123456789") == "" {
			return key + " = " + value, true
		}
	}
	return key + " = " + quoteTOML(value), value != ""
}

// quoteTOML formats text as a TOML string. Text with backslashes gets single quotes, which keep backslashes literal.
func quoteTOML(text string) string {
	text = strings.Trim(text, `"' `)
	if strings.ContainsAny(text, `\"`) {
		return "'" + text + "'"
	}
	return `"` + text + `"`
}

// fixesSyntaxError reports whether the file parses past the given line number once that line is replaced with the corrected
// lines.
func fixesSyntaxError(lines []string, number int, right []string) bool {
	var tree map[string]any
	_, err := toml.Decode(strings.Join(slices.Concat(lines[:number-1], right, lines[number:]), "\n"), &tree)
	var syntax toml.ParseError
	return err == nil || (errors.As(err, &syntax) && syntax.Position.Line >= number+len(right))
}

// suggestAssignment returns the end of the error for a value of the wrong type. It shows the corrected line, or is empty if the
// intent is unclear.
func suggestAssignment(key string, want valueType, v any) string {
	if list, ok := v.([]any); ok {
		if len(list) != 1 {
			return ""
		}
		v = list[0]
	}
	switch v.(type) {
	case string, bool, int64, float64:
		if line, ok := formatAssignment(key, want, fmt.Sprint(v)); ok {
			return ": write " + line
		}
	}
	return ""
}
