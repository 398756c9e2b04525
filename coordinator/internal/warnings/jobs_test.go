package warnings

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
)

func invalidJob(name string) jobindex.Job {
	return jobindex.Job{Name: name, Invalid: errors.New("no period")}
}

func TestManyJobWarningsUnderOnePrefixDoNotHideAnotherPrefix(t *testing.T) {
	var s jobindex.Snapshot
	for i := range 2 * MaxPerKind {
		s.Jobs = append(s.Jobs, invalidJob(fmt.Sprintf("a/%03d", i)))
	}
	s.Jobs = append(s.Jobs, invalidJob("z/payroll"))
	list := ForJobs(&s)
	if len(list) != MaxPerKind+1 {
		t.Fatalf("ForJobs returned %d warnings, want %d", len(list), MaxPerKind+1)
	}
	if got := list[MaxPerKind-1].Name; got != "z/payroll" {
		t.Errorf("the last job with a warning is %q, want z/payroll", got)
	}
	if got, want := list[MaxPerKind].Text, fmt.Sprintf("(%d)", MaxPerKind+1); !strings.Contains(got, want) {
		t.Errorf("the last warning is %q, want the count %s", got, want)
	}
}

func TestJobWarningSuggestsListCommandForInvalidJobName(t *testing.T) {
	for name, want := range map[string]string{
		"backup": "see conch jobs status backup",
		"":       "see conch jobs ls --check",
		"a\nb":   "see conch jobs ls --check",
	} {
		got := ForJobs(&jobindex.Snapshot{Jobs: []jobindex.Job{invalidJob(name)}})[0].Text
		if !strings.HasSuffix(got, want) {
			t.Errorf("job %q: got the warning %q, want it to end with %q", name, got, want)
		}
	}
}
