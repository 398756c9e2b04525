package crontab

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/conch-lock/conch/internal/jobrecord"
)

var (
	// assignment matches a line that sets a variable, also in the shell's syntax.
	assignment = regexp.MustCompile(`^(export[\s\pZ]+)?([A-Za-z_][\w.-]*)[\s\pZ]*=[\s\pZ]*(.*)$`)
	// expansion matches what a shell would replace in a value.
	expansion       = regexp.MustCompile(`\$[A-Za-z_{(]|(^|:)~/`)
	trailingComment = regexp.MustCompile(`\s#`)
)

// parseVariable reads a line that matches assignment. As in cron, the value is literal, and quotes only preserve blanks.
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
		value = inner
	}
	switch {
	case quote != "'" && expansion.MatchString(value):
		p.warn(number, "$ and ~ are not expanded in the value of %s: write the whole value, or single-quote it if you mean this text", name)
	case quote == "" && trailingComment.MatchString(value):
		p.warn(number, "the text from # on is part of the value of %s: put a comment on its own line, or the value in quotes", name)
	case quote == "" && strings.IndexAny(value, typographic) == 0:
		p.warn(number, "the value of %s starts with a typographic quote or dash, which is part of the value: type it in ASCII", name)
	case strings.TrimRight(value, " \t") != value:
		p.warn(number, "the value of %s keeps its final blanks, which Debian's cron removes: remove them unless you need them", name)
	}
	if err := p.machine.CheckSpelling(name); err != nil {
		p.warn(number, "%v", err)
	}
	if err := p.checkVariable(number, name, value); err != nil {
		return err
	}
	p.variables = append(p.variables, name+"="+value)
	return nil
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
		p.homeLine = number
	case "LOGNAME":
		p.warn(number, "the jobs get this LOGNAME, which Debian's cron ignores: remove it unless they need it")
	case "MAILTO":
		p.warn(number, "MAILTO has no effect: output goes to the log of conch cron; "+
			"for failure notices, add the notify job of conch cron --help")
	case "RANDOM_DELAY":
		p.warn(number, "RANDOM_DELAY has no effect: start the command with sleep instead")
	}
	return nil
}
