package crontab

import (
	"testing"
	"time"
)

func TestLineHashCoversLineAndNameButNoVariables(t *testing.T) {
	const stored = "f272" // Replicas of other versions must compute the same hash.
	for part, c := range map[string]struct {
		edit    func(*Job)
		isEqual bool
	}{
		"variables": {func(j *Job) { j.Variables, j.Line = []string{"HOST=b"}, 7 }, true},
		"name":      {func(j *Job) { j.Name = "export" }, false},
		"schedule":  {func(j *Job) { j.Expression = "@hourly" }, false},
		"time zone": {func(j *Job) { j.Schedule.Zone = time.FixedZone("Europe/Rome", 3600) }, false},
		"flags":     {func(j *Job) { j.Flags = nil }, false},
		"input":     {func(j *Job) { j.Input = "yes" }, false},
		"command":   {func(j *Job) { j.Command += "d" }, false},
	} {
		job := Job{Name: "backup", Expression: "@daily", Flags: []string{"--retry"}, Command: "dump -p secret"}
		job.Schedule.Zone = time.UTC
		c.edit(&job)
		if got := hashLine(job.Name, lineText(&job)); (got == stored) != c.isEqual {
			t.Errorf("after an edit of the %s, the hash is %s; want it to equal %s: %t", part, got, stored, c.isEqual)
		}
	}
}
