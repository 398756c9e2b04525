package crontab

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/sdk/once"
)

// scheduleFields is the number of fields in a cron expression that is not a macro.
const scheduleFields = 5

var (
	// scheduleStart matches the start of a line that is meant to have a schedule.
	scheduleStart = regexp.MustCompile(`^[\d*@?]`)
	// commandPart matches the text up to the first % without a backslash, or up to a final backslash that escapes nothing.
	commandPart    = regexp.MustCompile(`^([^\\%]|\\.)*`)
	commandEscapes = strings.NewReplacer(`\\`, `\`, `\%`, "%")
	// unfinishedWord matches a command that is empty, or ends in a URL or where a value would follow, as in date + and rm /srv/.
	unfinishedWord = regexp.MustCompile(`(^|[+=/]|://\S*)$`)
	// extraField matches a day of the week or a year, which follows the fifth field in the schedules of Quartz and Spring.
	extraField = regexp.MustCompile(`(?i)^([*?].*|(\d+|sun|mon|tue|wed|thu|fri|sat)([-,/#](\d+|sun|mon|tue|wed|thu|fri|sat))*)$`)
)

// cutWord returns the first word of a text, and the text from the next word on.
func cutWord(text string) (word, rest string) {
	end := strings.IndexFunc(text, isBlank)
	if end < 0 {
		return text, ""
	}
	return text[:end], strings.TrimLeftFunc(text[end:], isBlank)
}

// cutSchedule returns the fields of a line's schedule, and the text that follows them.
func cutSchedule(line string) (expression, rest string) {
	fields, rest := make([]string, scheduleFields), line
	if strings.HasPrefix(line, "@") {
		fields = fields[:1]
	}
	for i := range fields {
		fields[i], rest = cutWord(rest)
	}
	return strings.TrimSpace(strings.Join(fields, " ")), rest
}

// parseScheduleAndCommand sets the Expression, the Command and the Input of a job.
func (p *parser) parseScheduleAndCommand(job *Job, line string) error {
	if !scheduleStart.MatchString(line) {
		return errors.New(`expected a job such as "30 2 * * * COMMAND", a variable such as "NAME=VALUE", or a comment that starts with #`)
	}
	expression, command := cutSchedule(line)
	job.Expression = expression
	if _, err := once.ParseCron(job.Expression, nil); err != nil {
		return fmt.Errorf("invalid schedule %.80q: %w", job.Expression, err)
	}
	if p.source.HasUserColumn {
		job.User, command = cutWord(command)
		if !userColumn.MatchString(job.User) || command == "" {
			return errors.New(`in a directory, as in /etc/cron.d, a user must precede the command: write "SCHEDULE USER COMMAND"`)
		}
	}
	if command == "" || command[0] == '#' {
		return errors.New("the command is missing: write it after the schedule, on the same line")
	}
	return p.parseCommand(job, command)
}

// hasImpossibleDate reports whether the day and the month of an expression are each valid, but not together, as in 31 February.
func hasImpossibleDate(expression string) bool {
	f := strings.Fields(expression)
	isValid := func(day, month string) bool {
		_, err := once.ParseCron(strings.Join([]string{f[0], f[1], day, month, f[4]}, " "), nil)
		return err == nil
	}
	return len(f) == scheduleFields && !isValid(f[2], f[3]) && isValid("*", f[3]) && isValid(f[2], "*")
}

// parseCommand sets the Command and the Input of a job from the text after its schedule.
func (p *parser) parseCommand(job *Job, text string) error {
	written := commandPart.FindString(text)
	input, hasInput := strings.CutPrefix(text[len(written):], "%")
	if !hasInput {
		written = strings.TrimRightFunc(text, isBlank)
	}
	job.Command, job.Input = commandEscapes.Replace(written), unescapeInput(input)
	switch {
	case commandPart.FindString(written) != written:
		return errors.New(`a crontab has no continuation lines: remove the final \, and write the command on one line`)
	case hasInput && isCutShort(job.Command):
		return errors.New(`cron ends a command at %: write \% instead, as in date +\%F`)
	case hasInput:
		p.warn(job.Line, `as in cron, %% ends the command, and the rest is its standard input: if the command needs the %%, write \%%`)
	}
	if strings.ContainsAny(written, typographic+"\u00a0") {
		p.warn(job.Line, "the command has a typographic quote, dash or space that is not shell syntax: type it in ASCII unless it is data")
	}
	if strings.Contains(written, `\\`) {
		p.note(job.Line, `as in cron, the shell gets \ for each \\`)
	}
	return nil
}

// isCutShort reports whether a % has evidently ended a command by mistake: within quotes, brackets or a URL, or before a value.
func isCutShort(command string) bool {
	isOpen := func(quote string) bool { return strings.Count(command, quote)%2 == 1 }
	return unfinishedWord.MatchString(command) || isOpen(`"`) || isOpen("'") || isOpen("`") ||
		strings.Count(command, "(") > strings.Count(command, ")") || strings.Count(command, "{") > strings.Count(command, "}")
}

// unescapeInput returns the standard input for the text after a command's first %. In that text, % is a newline, and \% is a percent sign.
func unescapeInput(text string) string {
	input := strings.NewReplacer(`\%`, "%", "%", "\n").Replace(text)
	if input == "" || strings.HasSuffix(input, "\n") {
		return input
	}
	return input + "\n"
}

// checkProgram rejects a command whose first word belongs to another format of crontab, and a command that cannot start.
func (p *parser) checkProgram(job *Job) error {
	first, rest := cutWord(job.Command)
	switch {
	case extraField.MatchString(first) && !p.machine.IsProgram(job, first):
		return fmt.Errorf("the command starts with %.80q, which looks like a sixth field: remove the seconds or the year", first)
	case job.User == "" && rest != "" && p.machine.IsUser(first) && !p.machine.IsProgram(job, first):
		return fmt.Errorf("%q is a user and not a program: %s", first, userColumnRemedy)
	case wrapsItself(job.Name, strings.Fields(job.Command)):
		return fmt.Errorf(`the job already holds its own lock: remove "conch … --", and put any flags after "# conch: %s"`, job.Name)
	case !p.machine.IsProgram(job, job.Shell()):
		return fmt.Errorf("the shell %s was not found: install it, or set SHELL above this line", job.Shell())
	}
	return nil
}

// wrapsItself reports whether a command takes the job's lock, as in a line that was written for the system's cron.
func wrapsItself(name string, words []string) bool {
	for ; len(words) > 2; words = words[1:] {
		if path.Base(words[0]) == "conch" && slices.Contains([]string{"once", "lock"}, words[1]) && words[2] == name {
			return true
		}
	}
	return false
}
