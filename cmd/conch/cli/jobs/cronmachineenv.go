package jobs

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

// This file reads the machine's variables, which Debian's cron gives to every job through pam_env. Only the commands of a named crontab
// get them.

var (
	// machineEnvironmentFiles are the files that /etc/pam.d/cron names on Debian. The later file takes precedence.
	machineEnvironmentFiles = []string{"/etc/environment", "/etc/default/locale"}
	// cronOwnVariables are set by cron after it has read those files.
	cronOwnVariables = []string{"HOME", "LOGNAME", "PATH", "SHELL"}

	// machineVariable captures the name of a variable, and its value with the equals sign. A name alone removes the variable.
	machineVariable = regexp.MustCompile(`^[ \t]*(?:export )?(\w+)(=.*)?$`)
)

// withMachineVariables returns the NAME=VALUE entries that a command gets on top of the inherited environment: those in the machine's
// files, and then those that callVariables has wrapped.
func withMachineVariables(wrapped, files []string) []string {
	machine := callEnvironment{}
	for _, path := range files {
		text, _ := os.ReadFile(path) // Like pam_env, this skips a file that it cannot read.
		machine.parseMachineFile(string(text))
	}
	var fromCrontab []string
	for _, entry := range slices.Concat(cronOwnVariables, wrapped) {
		name, _, hasValue := strings.Cut(entry, "=")
		delete(machine, name)
		if hasValue {
			fromCrontab = append(fromCrontab, entry)
		}
	}
	return append(machine.with(nil), fromCrontab...)
}

// parseMachineFile applies a text with the syntax of pam_env, which expands nothing, and starts a comment at any #, even within quotes.
func (env callEnvironment) parseMachineFile(text string) {
	continued := ""
	for line := range strings.SplitSeq(text, "\n") {
		line, _, _ = strings.Cut(line, "\x00")
		line, _, hasComment := strings.Cut(line, "#")
		if strings.Trim(line, " \t") == "" {
			continue
		}
		if start, continues := strings.CutSuffix(strings.TrimRight(line, " \t"), `\`); continues && !hasComment {
			continued += start
			continue
		}
		switch parts := machineVariable.FindStringSubmatch(continued + line); {
		case parts == nil:
		case parts[2] == "":
			delete(env, parts[1])
		default:
			env[parts[1]] = trimMachineQuotes(parts[2][1:])
		}
		continued = ""
	}
}

// trimMachineQuotes removes the quote that starts a value, and then any quote that ends it.
func trimMachineQuotes(value string) string {
	if strings.IndexAny(value, `"'`) != 0 {
		return value
	}
	value = value[1:]
	if strings.HasSuffix(value, `"`) || strings.HasSuffix(value, "'") {
		return value[:len(value)-1]
	}
	return value
}
