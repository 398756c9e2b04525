//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
)

// reader is an interface that shows jobs. read returns once the interface has covered all jobs, with the CPU time of its command or 0.
type reader struct {
	name string
	read func(*deployment, context.Context) (time.Duration, error)
}

var readers = []reader{
	{"`conch jobs ls`", (*deployment).list},
	{"`conch jobs notify`", (*deployment).notify},
	{"`/metrics`", (*deployment).scrape},
	{"the Jobs page", (*deployment).openJobsPage},
}

func (d *deployment) list(ctx context.Context) (time.Duration, error) {
	output, cpu, err := d.runJobsCommand(ctx, "ls", "--check")
	if listed := strings.Count(output, jobNamePrefix); err == nil && listed != d.jobs {
		err = fmt.Errorf("%d jobs are listed, want %d", listed, d.jobs)
	}
	return cpu, err
}

func (d *deployment) notify(ctx context.Context) (time.Duration, error) {
	_, cpu, err := d.runJobsCommand(ctx, "notify", "--", "true")
	return cpu, err
}

func (d *deployment) runJobsCommand(ctx context.Context, args ...string) (output string, cpu time.Duration, err error) {
	cmd := exec.CommandContext(ctx, d.binary, append([]string{"jobs"}, args...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CONCH_ENDPOINTS="+d.node.Endpoint), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", 0, err
	}
	return string(out), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

// scrape reads the metrics until they are complete.
func (d *deployment) scrape(ctx context.Context) (time.Duration, error) {
	for {
		metrics, err := process.ReadMetrics(ctx, d.node.Endpoint, nil, "")
		if err != nil {
			return 0, err
		}
		if incomplete, err := metrics.Sum("conch_job_monitoring_incomplete"); err != nil || incomplete == 0 {
			return 0, err
		}
	}
}

// openJobsPage reads the page's updates until the page counts all jobs. It leaves out the work of a browser.
func (d *deployment) openJobsPage(ctx context.Context) (time.Duration, error) {
	url := "http://" + d.node.Endpoint + "/page/stream"
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(`{"view":"jobs"}`))
	if err != nil {
		return 0, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	for updates := bufio.NewReader(response.Body); ; {
		line, err := updates.ReadString('\n')
		if err != nil {
			return 0, fmt.Errorf("the updates have ended with the status %s: %w", response.Status, err)
		}
		if strings.Contains(line, fmt.Sprintf(`"all":%d`, d.jobs)) {
			return 0, nil
		}
	}
}
