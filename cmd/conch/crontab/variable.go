package crontab

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/internal/jobrecord"
)

var (
	// assignment matches a line that sets a variable, also in the shell's syntax.
	assignment = regexp.MustCompile(`^(export[\s\pZ]+)?([A-Za-z_][\w.-]*)[\s\pZ]*=[\s\pZ]*(.*)$`)
	// expansion matches what a shell would replace in a value.
	expansion       = regexp.MustCompile(`\$[A-Za-z_{(]|(^|:)~/`)
	trailingComment = regexp.MustCompile(`\s#`)
)

// parseVariable reads a line that matches assignment. As in cron, the value is literal.
func (p *parser) parseVariable(number int, line string) error {
	parts := assignment.FindStringSubmatch(line)
	export, name, value := parts[1], parts[2], parts[3]
	if export != "" {
		return fmt.Errorf(`a crontab is not a shell script: remove "export" before %s`, name)
	}
	if len(p.variables) == MaxVariables {
		return fmt.Errorf("the file sets more than %d variables: set them in a script", MaxVariables)
	}
	quote := ""
	if strings.HasPrefix(value, `"`) || strings.HasPrefix(value, "'") {
		quote = value[:1]
		inner, closed := strings.CutSuffix(value[1:], quote)
		if !closed {
			return fmt.Errorf("the value of %s must end with the quote %s: close it, and put any comment on its own line", name, quote)
		}
		value = trimQuotedValue(inner)
		if value != inner {
			p.note(number, "as in cron, the value of %s loses its final blanks, and a second pair of quotes", name)
		}
	}
	switch {
	case quote != "'" && expansion.MatchString(value):
		p.warn(number, "$ and ~ are not expanded in the value of %s: write the whole value, or single-quote it if you mean this text", name)
	case quote == "" && trailingComment.MatchString(value):
		p.warn(number, "the text from # on is part of the value of %s: put a comment on its own line, or the value in quotes", name)
	case quote == "" && strings.IndexAny(value, typographic) == 0:
		p.warn(number, "the value of %s starts with a typographic quote or dash, which is part of the value: type it in ASCII", name)
	}
	if err := p.machine.CheckSpelling(name); err != nil {
		p.warn(number, "%v", err)
	}
	if err := p.checkVariable(number, name, value); err != nil {
		return err
	}
	if name == "LOGNAME" {
		p.warn(number, "LOGNAME has no effect: as in cron, it is always the name of the user who runs the job")
		return nil
	}
	p.variables, p.variableLines[name] = append(p.variables, name+"="+value), number
	return nil
}

// trimQuotedValue returns the value for the text between a variable's quotes. Debian's cron removes the final blanks of that text, and then
// another pair of quotes.
func trimQuotedValue(text string) string {
	text = strings.TrimRight(text, " \t\v\f")
	if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
		return text[1:last]
	}
	return text
}

// checkVariable checks the variables that have a meaning for cron.
func (p *parser) checkVariable(number int, name, value string) error {
	if value == "" {
		return nil
	}
	above := &Job{Variables: p.variables}
	switch name {
	case "SHELL":
		if !p.machine.IsProgram(above, value) {
			return fmt.Errorf("SHELL must be a program such as /bin/bash, without arguments: %q was not found", value)
		}
	case "CRON_TZ":
		if _, err := jobrecord.LoadZone(value); err != nil {
			return fmt.Errorf("CRON_TZ: %w", err)
		}
	case "TZ":
		p.timeZoneLine = number
	case "HOME":
		p.note(number, "as in cron, the jobs below start in HOME")
	case "MAILFROM":
		if !cronmail.IsAddress(value) {
			p.warn(number, "MAILFROM has no effect, as in cron: write one plain address, as in MAILFROM=cron@example.com")
		}
	case "RANDOM_DELAY":
		p.warn(number, "RANDOM_DELAY has no effect: start the command with sleep instead")
	}
	return nil
}

// explainTimeZone says once for each TZ variable whether it applies to the schedules, unless CRON_TZ leaves no doubt.
func (p *parser) explainTimeZone(job *Job) {
	if zone, _ := job.Variable("CRON_TZ"); zone != "" || p.timeZoneLine == 0 {
		return
	}
	if job.Crontab == "" {
		p.warn(p.timeZoneLine, "unlike in cron, TZ also applies to the schedules below it: set CRON_TZ to choose their time zone")
	} else {
		p.note(p.timeZoneLine, "as in cron, TZ applies only to the commands: set CRON_TZ to choose the time zone of the schedules")
	}
	p.timeZoneLine = 0
}
