package crontab

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/textfile"
	"github.com/conch-lock/conch/sdk/once"
)

// The limits of a file.
const (
	MaxFileBytes = 1 << 20
	MaxLineBytes = 16 << 10
	MaxJobs      = 1000
	MaxVariables = 1000
	// maxProblems limits the errors, the warnings and the unsupported settings that are reported for one file.
	maxProblems = 20
)

// defaultShell runs the commands unless the file sets SHELL. As in cron, an inherited SHELL has no effect.
const defaultShell = "/bin/sh"

// Job is a line of the file with a schedule and a command.
type Job struct {
	Name       string
	Flags      []string // the flags of conch once that follow the name
	Expression string
	Command    string   // for the shell, with \% replaced by %, and \\ by \
	Input      string   // the command's standard input, which follows the first % without a backslash
	Variables  []string // the NAME=VALUE entries above the line, in their order
	Line       int      // counted from 1
	File       string   // the path of the line's file
	Crontab    string   // the value of --crontab-name, or ""
	User       string   // the line's user column, or "" if the file has none
	// Unsupported lists the settings that this machine cannot follow. [Machine.Resolve] adds those among the flags.
	Unsupported []Unsupported

	// The other fields are set by [Machine.Resolve], because they also depend on the flags and the environment.
	Schedule once.Schedule
	Retry    bool     // a failed run is repeated
	Attempts int      // the limit of runs in one period, or 0
	Defaults []string // the flags for which conch cron has other defaults than conch once, unless the job sets them
	Cell     string   // empty for the default cell
	AllowRun bool     // conch jobs run and the web UI may start the job
	// RetryDelay is the shortest time between two attempts, or 0.
	RetryDelay time.Duration
	// Connection is equal for jobs that reach the cluster with the same settings.
	Connection string
	// FormerZone names the time zone in which version 1.8.0 scheduled a line of a named crontab, if a TZ variable gave the line other due
	// times than it has now. Otherwise it is "".
	FormerZone string

	// HolderToken is the fencing token of the named crontab's lock while this replica holds it, and otherwise 0. The scheduler sets it.
	HolderToken uint64

	hasLabel       bool   // the crontab is named, and a "# conch:" comment labels the job
	generatedLabel string // the valid name that Ansible or Puppet has given the job, or ""
	mailUser       string // the user who gets the job's mail because the crontab is named and sets no MAILTO, or ""

	hashes *sync.Map // the results of hash, which all copies of the job share; nil unless the crontab is named
}

// Variable returns the value that the file gives a variable for this job.
func (j *Job) Variable(name string) (value string, ok bool) {
	for _, entry := range slices.Backward(j.Variables) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value, true
		}
	}
	return "", false
}

// Shell returns the program that runs the command.
func (j *Job) Shell() string {
	shell, _ := j.Variable("SHELL")
	return cmp.Or(shell, defaultShell)
}

// Problem is an error or a warning about a line. Its text includes the remedy.
type Problem struct {
	Line int
	Text string
}

// File is the result of parsing. Its jobs must not be run if it has errors.
type File struct {
	Jobs        []Job
	Errors      []Problem
	Unsupported []Unsupported // those of all jobs, each listed once
	Warnings    []Problem
	Notes       []Problem // the places where cron's rules are easy to overlook, or where conch cron differs from them on purpose
}

// Machine answers the questions about a file that depend on where the file is used.
type Machine interface {
	// Resolve checks the flags of a job, and sets the fields that follow from them.
	Resolve(j *Job) error
	// CheckSpelling returns an error if the name of a variable looks like a misspelled setting of conch.
	CheckSpelling(variable string) error
	// CheckSendmail returns an error if the job's output cannot be mailed.
	CheckSendmail(j *Job) error
	IsUser(name string) bool
	// OwnUser returns the name of the user of conch cron, or "" if that user has none.
	OwnUser() string
	// CheckUser returns an error of [child.LookupUser] unless a command can run as a user.
	CheckUser(name string) error
	// IsDirectory reports whether a command can start in a directory.
	IsDirectory(path string) bool
	// IsProgram reports whether the job can start a program of that name.
	IsProgram(j *Job, name string) bool
}

// Read returns the text of a file as UTF-8.
func Read(r io.Reader) (string, error) {
	raw, err := io.ReadAll(io.LimitReader(r, MaxFileBytes+1))
	if err != nil {
		return "", err
	}
	if len(raw) > MaxFileBytes {
		return "", fmt.Errorf("the file is larger than %d MiB: split it, and run one conch cron for each part", MaxFileBytes>>20)
	}
	return string(textfile.Decode(raw)), nil
}

var (
	lineEnd = regexp.MustCompile(`\r*\n|\r`)
	// nameComment matches the start of the comment that names a job.
	nameComment = regexp.MustCompile(`(?i)^#[\s\pZ]*conch[\s\pZ]*:`)
	// disabledJob matches a job's line that was turned into a comment.
	disabledJob = regexp.MustCompile(`^[#\s\pZ]+[\d*@]`)
)

// parser holds what earlier lines mean for the next line.
type parser struct {
	source    Source
	machine   Machine
	file      File
	variables []string
	nameLines map[string]int // the line that named each job
	pending   *pendingName   // nil unless a name waits for its job
	// generatedLabel is the name that Ansible or Puppet has given the next job, or "".
	generatedLabel string
	// timeZoneLine is the line that set TZ, until that variable has had its message. Otherwise it is 0.
	timeZoneLine int
	// variableLines has the line that last set each variable.
	variableLines map[string]int
}

// pendingName is a comment that names the next job.
type pendingName struct {
	line     int
	words    []string // the name and the flags; nil if the comment is invalid
	disabled bool     // a job's line follows as a comment
}

// Source is one file of a crontab.
type Source struct {
	Crontab string // the value of --crontab-name, or "" if each line must have a name
	Path    string
	Text    string
	// HasUserColumn is set for the files of a directory. As in cron, no line can show that.
	HasUserColumn bool
}

// Parse is ParseSource for a file in which each line must have a name.
func Parse(text string, m Machine) File { return ParseSource(Source{Text: text}, m) }

// ParseSource reads one file. It continues after an invalid line, so that one check reports several errors. The jobs of a named crontab
// have provisional names until [NameJobs] has seen all its files.
func ParseSource(s Source, m Machine) File {
	p := &parser{source: s, machine: m, nameLines: map[string]int{}, variableLines: map[string]int{}}
	for i, line := range lineEnd.Split(strings.TrimSuffix(s.Text, "\x1a"), -1) { // DOS programs end a file with Ctrl-Z.
		if err := p.parseLine(i+1, line); err != nil {
			p.fail(i+1, err)
		}
		if len(p.file.Errors) >= maxProblems {
			return p.file
		}
	}
	p.dropPendingName()
	return p.file
}

func (p *parser) fail(line int, err error) {
	p.file.Errors = append(p.file.Errors, Problem{line, err.Error()})
}

func (p *parser) warn(line int, format string, args ...any) {
	if len(p.file.Warnings) < maxProblems {
		p.file.Warnings = append(p.file.Warnings, Problem{line, fmt.Sprintf(format, args...)})
	}
}

func (p *parser) note(line int, format string, args ...any) {
	p.file.Notes = append(p.file.Notes, Problem{line, fmt.Sprintf(format, args...)})
}

// isBlank reports whether r separates words. Text from a web page or from concatenated files has invisible characters.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

func (p *parser) parseLine(number int, text string) error {
	line := strings.TrimFunc(text, isBlank)
	switch {
	case len(line) > MaxLineBytes:
		p.pending = nil // The line is probably the named job.
		return fmt.Errorf("the line is longer than %d KiB: move the command into a script", MaxLineBytes>>10)
	case strings.ContainsRune(line, 0):
		return errors.New("the line contains a NUL byte: save the file as UTF-8 text")
	case line == "":
		return nil
	case nameComment.MatchString(line):
		return p.parseName(number, nameComment.ReplaceAllString(line, ""))
	case line[0] == '#':
		p.parseComment(line)
		return nil
	case assignment.MatchString(line):
		return p.parseVariable(number, line)
	}
	return p.parseJob(number, strings.TrimLeftFunc(text, isBlank)) // Final blanks can be part of the command's input.
}

// parseName reads the name and the flags that follow "# conch:".
func (p *parser) parseName(number int, text string) error {
	p.dropPendingName()
	p.pending = &pendingName{line: number}
	words, err := splitWords(text)
	if err != nil {
		return err
	}
	if len(words) == 0 || strings.HasPrefix(words[0], "-") {
		return errors.New(`the job's name is missing: write "# conch: NAME", and then any flags`)
	}
	if err := bounds.CheckName(words[0]); err != nil {
		return fmt.Errorf("a job's name must be %w", err)
	}
	if crontab := p.source.Crontab; crontab != "" {
		if err := checkLabel(crontab, words[0]); err != nil {
			return err
		}
		words[0] = crontab + "/" + words[0]
	}
	p.pending.words = words
	return nil
}

// dropPendingName reports a name that no job has followed.
func (p *parser) dropPendingName() {
	name := p.pending
	p.pending = nil
	switch {
	case name == nil || name.words == nil:
	case name.disabled:
		p.warn(name.line, "job %q is commented out, and is reported as late if it has run before: use conch jobs pause or rm",
			name.words[0])
	default:
		p.fail(name.line, fmt.Errorf("job %q has no schedule and command: add them on the next line, or remove this line", name.words[0]))
	}
}

// splitWords splits a text at blanks outside quotes, and ends at a comment.
func splitWords(text string) (words []string, err error) {
	var word strings.Builder
	inWord, quote := false, rune(0)
	for _, r := range text + " " {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '#' && !inWord:
			return words, nil
		case r == '"' || r == '\'':
			inWord, quote = true, r
		case r == unicode.ReplacementChar || strings.ContainsRune(typographic, r):
			return nil, fmt.Errorf("unexpected character %q: type quotes and dashes in ASCII, and save the file as UTF-8", r)
		case !isBlank(r):
			inWord = true
			word.WriteRune(r)
		case inWord:
			words, inWord = append(words, word.String()), false
			word.Reset()
		}
	}
	if quote != 0 {
		return nil, fmt.Errorf("the closing quote %c is missing", quote)
	}
	return words, nil
}

// typographic lists what word processors and web pages make of quotes and dashes.
const typographic = "‘’‚“”„–—−"

// parseJob reads a line with a schedule and a command.
func (p *parser) parseJob(number int, line string) error {
	name, generatedLabel := p.pending, p.generatedLabel
	p.pending, p.generatedLabel = nil, ""
	job := Job{Line: number, File: p.source.Path, Crontab: p.source.Crontab, Variables: slices.Clip(p.variables)}
	if job.Crontab != "" {
		job.hashes = new(sync.Map)
	}
	switch err := p.parseScheduleAndCommand(&job, line); {
	case err != nil && job.Crontab != "" && hasImpossibleDate(job.Expression):
		p.warn(number, "the line counts as commented out, because it is never due: none of its months has such a day")
		return nil
	case err != nil:
		return err
	case name == nil && job.Crontab == "":
		return errors.New(`the job has no name: name the whole file with --crontab-name NAME, or put "# conch: NAME" on the line above`)
	case name != nil && name.words == nil: // The comment has its own error.
		return nil
	case len(p.file.Jobs) == MaxJobs:
		return fmt.Errorf("the file has more than %d jobs: split it, and run one conch cron for each part", MaxJobs)
	case name == nil:
		return p.addUnlabeledJob(job, generatedLabel)
	}
	job.Name, job.Flags, job.hasLabel = name.words[0], name.words[1:], job.Crontab != ""
	if err := p.checkProgram(&job); err != nil {
		return err
	}
	if err := p.addJob(job, name.line); err != nil {
		p.fail(name.line, err)
	}
	return nil
}

// addJob checks the name and the flags of a job, and adds the job to the file.
func (p *parser) addJob(job Job, nameLine int) error {
	if first, taken := p.nameLines[job.Name]; taken {
		return fmt.Errorf("the name %q is already used in line %d: give each job its own name", job.Name, first)
	}
	p.nameLines[job.Name] = nameLine
	if err := p.resolveJob(job); err != nil {
		return fmt.Errorf("job %q: %w", job.Name, err)
	}
	return nil
}

// resolveJob checks a job's flags and settings, and adds the job to the file.
func (p *parser) resolveJob(job Job) error {
	if err := p.machine.Resolve(&job); err != nil {
		return err
	}
	p.findUnsupported(&job)
	job.mailUser = p.findMailUser(&job)
	p.file.Jobs = append(p.file.Jobs, job)
	p.explainTimeZone(&job)
	p.warnAboutUserColumn(&job)
	p.noteDifferences(&job)
	return nil
}
