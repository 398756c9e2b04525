package crontab

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// shellWord matches a word of a shell command, which is either quoted as a whole or not at all.
const shellWord = `("[^"]*"|'[^']*'|[^\s;&|<>()"']+)`

var (
	// flockCall matches flock with its options, and captures the file or the number of the descriptor.
	flockCall = regexp.MustCompile(`(?:^|[\s;&|({"'/])flock` +
		`(?:\s+(?:-[a-zA-Z]*[wE]\s+\S+|--(?:timeout|wait|conflict-exit-code)\s+\S+|-\S+))*\s+` + shellWord)
	// descriptorRedirection captures the number and the file of a redirection such as 9>/run/lock/dump.
	descriptorRedirection = regexp.MustCompile(`(?:^|[\s;&|(){}"'])(\d+)(?:>>|<>|>|<)\s*` + shellWord)
)

// FlockFiles returns the files that the job's command passes to flock, without duplicates. It expands the crontab's variables. It sees
// no flock within a script, and leaves a relative path relative.
func (j *Job) FlockFiles() (files []string) {
	descriptors := map[string]string{}
	for _, redirection := range descriptorRedirection.FindAllStringSubmatch(j.Command, -1) {
		descriptors[redirection[1]] = redirection[2]
	}
	for _, call := range flockCall.FindAllStringSubmatch(j.Command, -1) {
		word := call[1]
		if strings.Trim(word, "0123456789") == "" {
			word = descriptors[word]
		}
		if word == "" || word[0] == '-' {
			continue
		}
		if file := path.Clean(os.Expand(strings.Trim(word, `"'`), j.expandVariable)); !slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	return files
}

// expandVariable returns the value that the crontab gives a variable, or else a reference to the variable.
func (j *Job) expandVariable(name string) string {
	if value, ok := j.Variable(name); ok {
		return value
	}
	return "${" + name + "}"
}
