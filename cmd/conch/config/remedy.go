package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// typed are what word processors and chats make of quotes, hyphens and spaces.
var typed = strings.NewReplacer(
	"“", `"`, "”", `"`, "„", `"`, "‟", `"`, "«", `"`, "»", `"`, "″", `"`, "‘", "'", "’", "'", "‚", "'", "′", "'",
	"–", "-", "‑", "-", "\u00a0", " ", "\u202f", " ", "\u200b", "", "\r", "",
)

var (
	// assignment finds where a setting begins on a line: after a separator, and with an equals sign or colon.
	assignment = regexp.MustCompile(`(?:^|[\s,;])(?:--)?["']?([A-Za-z][\w-]*)["']?\s*[=:]\s*`)
	comment    = regexp.MustCompile(`\s#[^"']*$`)
)

// unreadable words a syntax error. For the usual slips it names the line as it should be.
func unreadable(text string, syntax toml.ParseError, known []string) error {
	number := syntax.Position.Line
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		return errors.New(`the file looks like JSON, but must be TOML, with lines such as name = "n1"`)
	}
	lines := strings.Split(text, "\n")
	if number < 1 || number > len(lines) {
		return fmt.Errorf("line %d: %s", number, syntax.Message)
	}
	right := corrected(lines[number-1], known)
	if len(right) == 0 || slices.Equal(right, lines[number-1:number]) || !helps(lines, number, right) {
		return fmt.Errorf("line %d: %s", number, syntax.Message)
	}
	if len(right) > 1 {
		return fmt.Errorf("line %d has several settings: put each on its own line: %s", number, strings.Join(right, " and "))
	}
	return fmt.Errorf("line %d has a syntax error: write %s", number, right[0])
}

// corrected returns the settings on a line as they should be, one for each line; nil: they are not clear.
func corrected(line string, known []string) (right []string) {
	line = comment.ReplaceAllString(typed.Replace(line), "")
	var begins [][]int
	for _, at := range assignment.FindAllStringSubmatchIndex(line, -1) {
		if slices.Contains(known, keyLike(line[at[2]:at[3]])) {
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
		one, ok := assign(keyLike(line[at[2]:at[3]]), strings.Trim(value, " \t,;"))
		if !ok {
			return nil
		}
		right = append(right, one)
	}
	return right
}

// keyLike returns the name of a setting for one in the form of another key or of an environment variable.
func keyLike(name string) string {
	return strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(name), "_", "-"), "conch-")
}

// assign is the line that gives a setting a value, which may be written in any form; ok is false if none is clear.
func assign(key, value string) (line string, ok bool) {
	if list, isList := strings.CutPrefix(value, "["); isList {
		elements, err := List(strings.Trim(list, "] "))
		if err != nil || len(elements) == 0 {
			return "", false
		}
		switch key {
		case KeyAllowHost, KeyAllowOrigin, KeyBootstrapWithout, KeyFoundWithout, KeyInitialCluster:
			for i, e := range elements {
				elements[i] = quoted(e)
			}
			return key + " = [" + strings.Join(elements, ", ") + "]", true
		}
		if len(elements) > 1 {
			return "", false
		}
		value = elements[0]
	}
	value = strings.Trim(value, `"' `)
	switch key {
	case KeyJoin, KeyRejoin, KeyAdminSocket:
		on, err := Bool(value)
		return fmt.Sprintf("%s = %v", key, on), err == nil
	case KeyListenClient, KeyListenPeer, KeyListenMetrics:
		if value != "" && strings.Trim(value, "0123456789") == "" {
			value = "127.0.0.1:" + value
		}
	case KeyHistoryAge:
		if _, err := Duration(value); err != nil {
			return "", false
		}
	case KeyMaxLevel, KeyQuota, KeyHistoryRevs:
		if value != "" && strings.Trim(value, "0123456789") == "" {
			return key + " = " + value, true
		}
	}
	return key + " = " + quoted(value), value != ""
}

// quoted is a text as a string of TOML. Backslashes stay as they are between single quotes.
func quoted(text string) string {
	text = strings.Trim(text, `"' `)
	if strings.ContainsAny(text, `\"`) {
		return "'" + text + "'"
	}
	return `"` + text + `"`
}

// helps reports whether a file can be read beyond a line once that is replaced by others.
func helps(lines []string, number int, right []string) bool {
	var tree map[string]any
	_, err := toml.Decode(strings.Join(slices.Concat(lines[:number-1], right, lines[number:]), "\n"), &tree)
	var syntax toml.ParseError
	return err == nil || errors.As(err, &syntax) && syntax.Position.Line >= number+len(right)
}

// instead is the end of a refusal of a value that has the wrong type: the line as it should be, if that is clear.
func instead(key string, v any) string {
	if list, ok := v.([]any); ok {
		if len(list) != 1 {
			return ""
		}
		v = list[0]
	}
	switch v.(type) {
	case string, bool, int64, float64:
		if line, ok := assign(key, fmt.Sprint(v)); ok {
			return ": write " + line
		}
	}
	return ""
}
