package config

import (
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
)

// Setting is a key of a configuration file, with a string or a bool as its value.
type Setting struct {
	Key   string
	Value any
}

// Edit returns the text of a configuration file with the given settings. It keeps all other lines, and the line of a setting that
// already has its value. path is used only in errors.
func Edit(path, text string, known Schema, settings []Setting) (string, error) {
	want, err := parse(path, text, known)
	if err != nil {
		return "", err
	}
	var keys []string
	for _, s := range settings {
		value := fmt.Sprint(s.Value)
		if old, ok := want[s.Key]; ok && old == value {
			continue
		}
		want[s.Key], keys = value, append(keys, s.Key)
		if _, isText := s.Value.(string); isText {
			value = strconv.Quote(value)
		}
		text = setLine(text, s.Key, s.Key+" = "+value)
	}
	if got, err := parse(path, text, known); err != nil || !maps.Equal(got, want) {
		return "", fmt.Errorf("cannot change configuration file %s: write each of %s on a single line, or remove it",
			path, strings.Join(keys, ", "))
	}
	return text, nil
}

// setLine replaces the line that sets key, or else appends the line.
func setLine(text, key, line string) string {
	pattern := regexp.MustCompile(`(?m)^[ \t]*["']?` + regexp.QuoteMeta(key) + `["']?[ \t]*=[^\r\n]*`)
	if pattern.MatchString(text) {
		return pattern.ReplaceAllLiteralString(text, line)
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return text + line + "\n"
}
