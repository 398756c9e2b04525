package conchcron_test

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/conch-lock/conch/sdk"
	conchcron "github.com/conch-lock/conch/sdk/gocron"
)

func schedule(client *sdk.Client, report func()) error {
	locker, err := conchcron.NewLocker(client, conchcron.LockerConfig{Every: time.Second})
	if err != nil {
		return err
	}
	defer locker.Close(context.Background())
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		return err
	}
	_, err = scheduler.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(report), gocron.WithName("report"))
	if err != nil {
		return err
	}
	scheduler.Start() // and so in every process: one of them runs each report
	defer scheduler.Shutdown()
	<-reported
	return nil
}

var reported = make(chan struct{})

// TestPackageDocExampleRuns checks that the package documentation begins with the code above, and that this code runs the job.
func TestPackageDocExampleRuns(t *testing.T) {
	if err := schedule(conchcron.Dial(t), func() { reported <- struct{}{} }); err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("shown_test.go")
	if err != nil {
		t.Fatal(err)
	}
	about, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	example := strings.ReplaceAll(regexp.MustCompile(`(?m)(?:^//\t.*\n)+`).FindString(string(about)), "//\t", "\t")
	if example == "" || !strings.Contains(string(source), example) {
		t.Errorf("the first example of doc.go is %q, want a nonempty example that also appears in shown_test.go", example)
	}
}
