package crontab

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sdk/once"
)

// This file names the jobs of a named crontab. Replicas of different versions must derive the same names, so these rules may not change.

// maxCrontabNameBytes leaves room for a label in the names of the crontab's jobs.
const maxCrontabNameBytes = bounds.Name / 2

var (
	// generatorComment matches the comment in which Ansible or Puppet names the next job.
	generatorComment = regexp.MustCompile(`^#(?:Ansible:| Puppet Name:)(.*)$`)
	alphanumericWord = regexp.MustCompile(`[\pL\pN]+`)
)

// CheckCrontabName returns an error that completes the sentence "the name must be", unless the name is valid for a crontab.
func CheckCrontabName(name string) error {
	if len(name) > maxCrontabNameBytes || strings.HasSuffix(name, "/") {
		return fmt.Errorf("at most %d bytes long, and must not end with a slash", maxCrontabNameBytes)
	}
	return bounds.CheckName(name)
}

// checkLabel returns an error unless a label gives a valid name directly under a crontab's name.
func checkLabel(crontab, label string) error {
	if label == "" || strings.Contains(label, "/") {
		return fmt.Errorf("with --crontab-name, a job's name is %s/LABEL: write only the label, without a slash", crontab)
	}
	if err := bounds.CheckName(crontab + "/" + label); err != nil {
		return fmt.Errorf("a job's name must be %w", err)
	}
	return nil
}

// parseComment reads a comment other than "# conch:".
func (p *parser) parseComment(line string) {
	switch generated := generatorComment.FindStringSubmatch(line); {
	case generated != nil:
		p.generatedLabel = strings.TrimFunc(generated[1], isBlank)
	case p.source.Crontab == "":
		if p.pending != nil && disabledJob.MatchString(line) {
			p.pending.disabled = true
		}
	case isCommentedJob(line): // The next line needs no label, so it must not take over the label and the flags of this line.
		if p.pending != nil && p.pending.words != nil {
			p.warn(p.pending.line, "the label %q has no effect, because the line below it is commented out", p.pending.words[0])
		}
		p.pending, p.generatedLabel = nil, ""
	}
}

// isCommentedJob reports whether a comment starts with a valid schedule.
func isCommentedJob(comment string) bool {
	expression, _ := cutSchedule(strings.TrimLeftFunc(comment, func(r rune) bool { return r == '#' || isBlank(r) }))
	_, err := once.ParseCron(expression, nil)
	return err == nil
}

// addUnlabeledJob adds a job of a named crontab that has no "# conch:" comment. generatedLabel may be empty.
func (p *parser) addUnlabeledJob(job Job, generatedLabel string) error {
	if checkLabel(job.Crontab, generatedLabel) == nil {
		job.generatedLabel = generatedLabel
	}
	job.Name = fmt.Sprintf("%s/line %d", job.Crontab, job.Line) // NameJobs replaces this name.
	if err := p.checkProgram(&job); err != nil {
		return err
	}
	return p.resolveJob(job)
}

// NameJobs names the jobs of a named crontab that have no "# conch:" comment. jobs are the results of [ParseSource], in the order of the
// files. An error starts with the file and the line, unless it concerns the whole crontab.
func NameJobs(jobs []Job) error {
	if len(jobs) > MaxJobs {
		return fmt.Errorf("the crontab has more than %d jobs: split it, and run one conch cron for each part", MaxJobs)
	}
	taken := map[string]*Job{}
	generated, similar := map[string]int{}, map[string]int{}
	for i := range jobs {
		job := &jobs[i]
		generated[job.generatedLabel]++
		similar[stableText(job)]++
		if !job.hasLabel {
			continue
		}
		if first := taken[job.Name]; first != nil {
			return fmt.Errorf("%s: the name %q is already used in %s: give each job its own label",
				job.Position(), job.Name, first.Position())
		}
		taken[job.Name] = job
	}
	var unnamed []*Job
	for i := range jobs {
		job := &jobs[i]
		switch name := job.Crontab + "/" + job.generatedLabel; {
		case job.hasLabel:
		case job.generatedLabel != "" && generated[job.generatedLabel] == 1 && taken[name] == nil:
			job.Name, taken[name] = name, job
		default:
			unnamed = append(unnamed, job)
		}
	}
	for _, job := range unnamed {
		text := stableText(job)
		if similar[text] > 1 {
			text = fmt.Sprintf("%q %q %q %q", job.User, job.Expression, job.Command, job.Input)
		}
		base := job.Crontab + "/" + hashLine(job.Crontab, text)
		job.Name = base
		for n := 2; taken[job.Name] != nil; n++ {
			job.Name = fmt.Sprintf("%s-%d", base, n)
		}
		taken[job.Name] = job
	}
	return nil
}

// stableText returns a job's user and command, with 0 for each word of the command that has a digit. The text thus survives a new
// release path.
func stableText(job *Job) string {
	mask := func(text string) string {
		return alphanumericWord.ReplaceAllStringFunc(text, func(word string) string {
			if strings.ContainsAny(word, "0123456789") {
				return "0"
			}
			return word
		})
	}
	return fmt.Sprintf("%q %q %q", job.User, mask(job.Command), mask(job.Input))
}

// Position returns the job's file and line, as in "/etc/conch.crontab:12".
func (j *Job) Position() string { return fmt.Sprintf("%s:%d", j.File, j.Line) }
