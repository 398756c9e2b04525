package crontab

import (
	"fmt"
	"path"
	"regexp"
)

// changeOfDirectory captures the directory of a command's first cd.
var changeOfDirectory = regexp.MustCompile(`(?:^|[\s;&|({"'])cd\s+` + shellWord)

// FindSharedFlockFiles returns a problem for each job that passes the file of an earlier job to flock. Without --crontab-name, such
// jobs can run on different machines, where the file excludes nothing.
func FindSharedFlockFiles(jobs []Job) (problems []Problem) {
	firstLines := map[string]int{} // by file
	for i := range jobs {
		job := &jobs[i]
		for _, file := range job.FlockFiles() {
			if cd := changeOfDirectory.FindStringSubmatch(job.Command); cd != nil && !path.IsAbs(file) {
				file = path.Join(cd[1], file)
			}
			first, isShared := firstLines[file]
			if !isShared {
				firstLines[file] = job.Line
			} else if len(problems) < maxProblems {
				problems = append(problems, Problem{job.Line, fmt.Sprintf(
					"line %d also passes %.80q to flock, but the lines can run on different machines at once: "+
						"keep them on one machine with --crontab-name NAME, or replace flock by conch lock", first, file)})
			}
		}
	}
	return problems
}
