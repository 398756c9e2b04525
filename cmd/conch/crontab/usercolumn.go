package crontab

import (
	"regexp"
	"slices"
	"strings"
)

var (
	// userName matches a word that can be the name of a user.
	userName = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)
	// commandSyntax matches the start of a command that needs no search in PATH: a path, a group, or a variable's assignment.
	commandSyntax = regexp.MustCompile(`^([({]|(\.{0,2}|~|\$HOME)/|[A-Za-z_]\w*=)`)
)

// shellWords are the keywords and the built-in commands of sh and bash that can start a command.
var shellWords = strings.Fields(`! . : [ [[ alias builtin case cd command declare echo eval exec exit export false for function
	hash if kill let printf pushd pwd read readonly set shopt source test time trap true type typeset ulimit umask unset until wait while`)

// warnAboutUserColumn warns about a line of /etc/cron.d whose user this machine lacks. This is no error, because the word can also
// be a program that is installed later.
func (p *parser) warnAboutUserColumn(job *Job) {
	first, rest := cutWord(job.Command)
	if !strings.HasSuffix(job.Shell(), "sh") || !userName.MatchString(first) || p.isCommand(job, first) {
		return
	}
	second, _ := cutWord(rest)
	second, _, _ = strings.Cut(second, ";")
	if commandSyntax.MatchString(second) || p.isCommand(job, second) {
		p.warn(job.Line,
			"%.80q is not a command on this machine: if it is a user, remove it, because all jobs run as the user of conch cron", first)
	}
}

// isCommand reports whether the job's shell can run a word.
func (p *parser) isCommand(job *Job, word string) bool {
	return slices.Contains(shellWords, word) || p.machine.IsProgram(job, word)
}
