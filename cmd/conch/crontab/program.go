package crontab

import (
	"path"
	"regexp"
	"strings"
)

// Records store a hash of a line's program, so a change of these rules keeps an upgrade from recognizing an edit.
var (
	// preamble matches the parts of a command that only prepare its program: a change of directory, a test, a sourced file, a redirection,
	// and the user of sudo.
	preamble = regexp.MustCompile(`(?:^|[\s;&|({"'])(?:cd|test|\[\[?|source|\.|export|sleep|umask)\s[^;&|]*|\d*[<>]+&?\s*\S+|\s-u\s+\S+`)
	// wrapper matches a word that precedes the program: an option, a number, a variable, or a program that runs another.
	wrapper = regexp.MustCompile(`^(-.*|[\d.]+[smhd]?|\w+=.*|if|then|exec|run|env|nice|ionice|nohup|setsid|time|timeout|chronic|cronic|sudo|` +
		`(ba|da|z)?sh|php[\d.]*|python[\d.]*|perl|ruby|node|java|bundle|poetry|uv|npm|npx)$`)
	flockWithPath = regexp.MustCompile(`[\w/]*` + flockCall.String())
	commandWord   = regexp.MustCompile("[^\\s;&|(){}\"'`]+")
)

// programOf returns the name of the program or script that does a command's work. An edit of its arguments, its directory or its wrappers
// leaves the name unchanged. The result is a guess, and may be empty.
func programOf(command string) string {
	command = preamble.ReplaceAllString(flockWithPath.ReplaceAllString(command, " "), " ")
	for _, word := range commandWord.FindAllString(command, -1) {
		if name := path.Base(word); !wrapper.MatchString(name) && !wrapper.MatchString(word) && strings.Trim(name, "/.") != "" {
			return name
		}
	}
	return ""
}
