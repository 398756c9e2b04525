package crontab

import (
	"regexp"
	"strings"
)

// This file finds the lines that work under cron, but need an edit for conch cron, which monitors exit codes and lets no runs overlap.
// It knows only the usual forms of such lines.

// programStart matches the text before the name of a program: blanks, variables, and a directory.
const programStart = `^\s*(\w+=\S*\s+)*(\S*/)?`

var (
	// shellScript captures the script of sh -c, in which the shell's operators have their meaning.
	shellScript = regexp.MustCompile(`(?:\S*/)?\b(?:ba|da|z)?sh(?:\s+-\w+)*?\s+-\w*c\s+(?:'([^']*)'|"((?:[^"\\]|\\.)*)")`)
	// opaqueText matches the parts of a command in which they have none.
	opaqueText  = regexp.MustCompile(`\\.|'[^']*'|"(?:[^"\\]|\\.)*"|` + "`[^`]*`" + `|\$\{[^}]*\}|\s#.*`)
	bashTest    = regexp.MustCompile(`\[\[.*?\]\]`)
	redirection = regexp.MustCompile(`(\d*|&)[<>]+&?\s*[^\s;&|(){}]+`)
	// innerGroup matches a group or a command substitution that contains no other.
	innerGroup = regexp.MustCompile(`\$?[({][^(){}]*[)}]`)

	// testProgram matches a command whose exit code 1 only means "no".
	testProgram = regexp.MustCompile(programStart + `(test|\[|[efz]?grep|pgrep|pidof|mountpoint|which|command -v|cmp)\s`)
	// filterProgram matches grep, which exits with code 1 if it prints nothing. With quietOption, the exit code is the purpose of the line.
	filterProgram = regexp.MustCompile(programStart + `[efz]?grep\s`)
	quietOption   = regexp.MustCompile(`\s(-[a-zA-Z]*q|--quiet|--silent)`)

	// dispatcher matches the commands with which Laravel, Symfony, Yii, Magento, Django, WordPress and Moodle start their own due tasks.
	dispatcher = regexp.MustCompile(`\b(schedule[:/]run|cron:run|runcrons|cron event run|admin/cli/cron\.php)($|[\s;&|<>)"'])`)
)

// The words that stand for a group in the result of outline.
const (
	guardedGroup  = "_guarded"
	filteredGroup = "_filtered"
)

// maxGroupDepth limits the nested groups that outline examines.
const maxGroupDepth = 10

// noteDifferences names the edit that a job needs to behave as it does under cron.
func (p *parser) noteDifferences(job *Job) {
	const difference = "unlike cron, conch cron reports exit code 1 as a failure, and the line ends with it when "
	switch summarizeList(outline(job.Command)) {
	case guardedGroup:
		p.note(job.Line, difference+`its test is false: if that is no failure, write "if TEST; then COMMAND; fi" for "TEST && COMMAND"`)
	case filteredGroup:
		p.note(job.Line, difference+`grep prints nothing: if that is no failure, end the command with "|| [ $? = 1 ]"`)
	}
	if job.isBlockingDispatcher() {
		p.note(job.Line, "unlike in cron, a run waits for the last run, so one long task delays all tasks of this dispatcher: %s",
			job.overrunRemedy())
	}
}

// overrunRemedy returns the advice for a job whose run has lasted beyond its next due time.
func (j *Job) overrunRemedy() string {
	if j.isBlockingDispatcher() {
		return `end the command with "&", so that it can start beside its last run`
	}
	return `if its runs may overlap, end the command with "&", and otherwise limit them with --at-most`
}

// isBlockingDispatcher reports whether a job runs a dispatcher in the foreground. With flock, the runs do not overlap under cron either.
func (j *Job) isBlockingDispatcher() bool {
	return dispatcher.MatchString(j.Command) && !strings.HasSuffix(outline(j.Command), "&") && len(j.FlockFiles()) == 0
}

// outline returns the programs and the operators of a command, without quoted text, redirections and groups.
func outline(command string) string {
	command = shellScript.ReplaceAllString(command, "($1$2)")
	command = opaqueText.ReplaceAllStringFunc(command, func(text string) string {
		if isBlank(rune(text[0])) { // The text is a comment.
			return ""
		}
		return "_"
	})
	command = redirection.ReplaceAllString(bashTest.ReplaceAllString(command, "test _"), "")
	for range maxGroupDepth {
		command = innerGroup.ReplaceAllStringFunc(command, func(group string) string {
			if group[0] == '$' {
				return "_"
			}
			return summarizeList(group[1 : len(group)-1])
		})
	}
	return strings.TrimSpace(command)
}

// summarizeList returns guardedGroup or filteredGroup if a list of commands without groups can end with a harmless exit code 1. Otherwise
// it returns a word without a meaning, with the & of a list that ends in the background.
func summarizeList(list string) string {
	list = strings.TrimRight(list, "; \t")
	if strings.HasSuffix(list, "&") {
		return "_ &"
	}
	steps := strings.Split(textAfter(textAfter(list, ";"), "||"), "&&")
	for i, pipeline := range steps {
		last := textAfter(textAfter(pipeline, "&"), "|")
		switch group := strings.TrimSpace(last); {
		case group == guardedGroup || group == filteredGroup:
			return group
		case i < len(steps)-1 && (testProgram.MatchString(last) || strings.HasPrefix(strings.TrimSpace(pipeline), "! ")):
			return guardedGroup
		case filterProgram.MatchString(last) && !quietOption.MatchString(last):
			return filteredGroup
		}
	}
	return "_"
}

// textAfter returns what follows the last separator, or the whole text if it has none.
func textAfter(text, separator string) string {
	if i := strings.LastIndex(text, separator); i >= 0 {
		return text[i+len(separator):]
	}
	return text
}
