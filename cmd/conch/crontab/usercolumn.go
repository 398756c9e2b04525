package crontab

import (
	"regexp"
	"slices"
	"strings"
)

var (
	// userName matches a word that can be the name of a user.
	userName = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)
	// userColumn matches the user of a line in a directory.
	userColumn = regexp.MustCompile(`^\w[\w.@-]*\$?$`)
	// commandSyntax matches the start of a command that needs no search in PATH: a path, a group, or a variable's assignment.
	commandSyntax = regexp.MustCompile(`^([({]|(\.{0,2}|~|\$HOME)/|[A-Za-z_]\w*=)`)
)

// userColumnRemedy is for a user column in a single file, all of whose jobs run as the user of conch cron.
const userColumnRemedy = "remove the user column, or move the file into a directory, and pass that directory with --crontab-name"

// shellWords are the keywords and the built-in commands of sh and bash that can start a command.
var shellWords = strings.Fields(`! . : [ [[ alias builtin case cd command declare echo eval exec exit export false for function
	hash if kill let printf pushd pwd read readonly set shopt source test time trap true type typeset ulimit umask unset until wait while`)

// warnAboutUserColumn warns about a line of /etc/cron.d whose user this machine lacks, or also has as a program. This is no error,
// because the line can mean that program.
func (p *parser) warnAboutUserColumn(job *Job) {
	first, rest := cutWord(job.Command)
	if job.User != "" || !strings.HasSuffix(job.Shell(), "sh") || !userName.MatchString(first) {
		return
	}
	if p.isCommand(job, first) {
		if rest != "" && !strings.ContainsAny(rest[:1], "-&|;<>#") && p.machine.IsUser(first) { // No command starts with an option.
			p.warn(job.Line, "%q is both a user and a program, and runs as the program: if it is the user, %s", first, userColumnRemedy)
		}
		return
	}
	second, _ := cutWord(rest)
	second, _, _ = strings.Cut(second, ";")
	if commandSyntax.MatchString(second) || p.isCommand(job, second) {
		p.warn(job.Line, "%.80q is not a command on this machine: if it is a user, %s", first, userColumnRemedy)
	}
}

// isCommand reports whether the job's shell can run a word.
func (p *parser) isCommand(job *Job, word string) bool {
	return slices.Contains(shellWords, word) || p.machine.IsProgram(job, word)
}
