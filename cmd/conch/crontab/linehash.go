package crontab

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/argon2"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// A line may contain a secret, and everybody who may read the job's keys sees its hash. The hash is therefore so short that one wrong guess
// in 65,536 matches it, and so cannot confirm a guess of a longer secret. For the same reason, one edit in 65,536 goes unnoticed. Argon2id
// with the job's name as its salt makes each guess take about a millisecond, for one job only.
const (
	lineHashBytes     = 2
	lineHashMemoryKiB = 1024
)

// lineText returns what the replicas of a job must agree on. It leaves out the variables, which often differ between machines.
func lineText(job *Job) string {
	text := fmt.Sprintf("%q %q %q %q %q", job.Expression, job.Schedule.Zone, job.Flags, job.Command, job.Input)
	if job.User != "" {
		text += " " + job.User
	}
	return text
}

// crontabText is like lineText for all jobs of a named crontab. It does not depend on the order of the lines.
func crontabText(jobs []Job) string {
	lines := make([]string, len(jobs))
	for i := range jobs {
		lines[i] = fmt.Sprintf("%q %q %s", jobs[i].Name, jobs[i].User, lineText(&jobs[i]))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// hashesOf returns the hashes by which a later holder recognizes a line of a named crontab. They are zero for any other line.
func hashesOf(job *Job) jobrecord.Line {
	if job.Crontab == "" {
		return jobrecord.Line{}
	}
	files := job.FlockFiles()
	for i, file := range files {
		files[i] = job.hash(file)
	}
	return jobrecord.Line{
		Command: job.hash(fmt.Sprintf("%q %q %q", job.User, job.Command, job.Input)),
		Program: hashProgram(job), Flock: strings.Join(files, " "), Zone: job.Schedule.Zone.String(),
	}
}

// hashProgram returns the [jobrecord.Line.Program] of a job.
func hashProgram(job *Job) string {
	return job.hash(fmt.Sprintf("program %q %q %q", job.User, job.Schedule.Cron(), programOf(job.Command)))
}

// hash returns the hash of a text of a named crontab's line. It computes each hash once, although the listing, the pairing and the
// job's worker all need it.
func (j *Job) hash(text string) string {
	name := j.Crontab
	compute, _ := j.hashes.LoadOrStore(text, sync.OnceValue(func() string { return hashLine(name, text) }))
	return compute.(func() string)()
}

// hashLine returns the hash of a job's lineText. Replicas of different versions compare their hashes, so neither function may change.
func hashLine(name, text string) string {
	const passes, threads, keyBytes = 1, 1, 16
	key := argon2.IDKey([]byte(text), []byte("conch-job:"+name), passes, lineHashMemoryKiB, threads, keyBytes)
	return hex.EncodeToString(key[:lineHashBytes])
}
