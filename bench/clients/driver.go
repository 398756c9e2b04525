//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
)

// driver is a process that runs lock cycles with one client. It answers each line "CALLERS SECONDS" with a line that has the number of
// cycles and the seconds that they took.
type driver struct {
	style   string // threads, asyncio, redis-threads, redis-asyncio or aetcd in Python, and node or etcd3 in Node
	library string // the path of the client
	nodes   *deployment

	cmd    *exec.Cmd
	input  io.Writer
	output *bufio.Reader

	rates, cpuMillis map[int][]float64 // cycles per second and the client's CPU time per cycle, by number of callers and by round
}

func (d *driver) start(ctx context.Context) error {
	endpoints := strings.Join(d.nodes.endpoints, ",")
	d.cmd = exec.CommandContext(ctx, "python3", "-B", "clients/cycles.py", d.style, endpoints)
	if d.style == "node" || d.style == "etcd3" {
		d.cmd = exec.CommandContext(ctx, "node", "--no-deprecation", "clients/cycles.mjs", d.style, endpoints, d.library)
	}
	d.cmd.Env, d.cmd.Stderr = environmentWith(append(d.nodes.clientEnv(), "PYTHONPATH="+d.library)), os.Stderr
	input, err := d.cmd.StdinPipe()
	if err != nil {
		return err
	}
	output, err := d.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	d.input, d.output = input, bufio.NewReader(output)
	d.rates, d.cpuMillis = map[int][]float64{}, map[int][]float64{}
	return d.cmd.Start()
}

func (d *driver) stop() {
	_ = d.cmd.Process.Kill() // It may have failed already.
	_ = d.cmd.Wait()         // It reports the signal.
}

func (d *driver) run(callers int, length time.Duration) (cycles, seconds float64, err error) {
	_, err = fmt.Fprintln(d.input, callers, length.Seconds())
	if err == nil {
		_, err = fmt.Fscanln(d.output, &cycles, &seconds)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("the %s driver with %s has failed: %w", d.style, d.library, err)
	}
	if cycles == 0 {
		return 0, 0, fmt.Errorf("the %s driver has begun no cycle in %v: raise -window", d.style, length)
	}
	return cycles, seconds, nil
}

// measure adds one round. Many callers warm up first, because an idle client may have closed its connections.
func (d *driver) measure(callers int, window time.Duration) error {
	if callers > 1 {
		if _, _, err := d.run(callers, window/3); err != nil {
			return err
		}
	}
	before, err := process.Of(d.cmd.Process.Pid)
	if err != nil {
		return err
	}
	cycles, seconds, err := d.run(callers, window)
	if err != nil {
		return err
	}
	after, err := process.Of(d.cmd.Process.Pid)
	if err != nil {
		return err
	}
	d.rates[callers] = append(d.rates[callers], cycles/seconds)
	d.cpuMillis[callers] = append(d.cpuMillis[callers], 1000*(after.CPU-before.CPU).Seconds()/cycles)
	return nil
}
