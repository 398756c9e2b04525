package conch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
)

// Term returns the highest Raft term that a node reports.
func (c *servers) Term(ctx context.Context) (uint64, error) {
	s, err := c.fetchStatus(ctx)
	term := uint64(0)
	for _, n := range s.Nodes {
		term = max(term, n.Term)
	}
	return term, err
}

// Held asks the cluster for the number of held locks.
func (c *servers) Held(ctx context.Context) (int, error) {
	s, err := c.fetchStatus(ctx)
	return int(s.Locks), err
}

// Hash runs conch hash.
func (c *servers) Hash(ctx context.Context) error { return c.runCommand(ctx, "hash") }

// List runs conch locks ls.
func (c *servers) List(ctx context.Context) error { return c.runCommand(ctx, "locks", "ls") }

// Compact runs conch kv compact.
func (c *servers) Compact(ctx context.Context) error { return c.runCommand(ctx, "kv", "compact") }

// Show reads the web UI's event stream until ctx ends.
func (c *servers) Show(ctx context.Context) error {
	if err := c.readWebUIStream(ctx); ctx.Err() == nil {
		return fmt.Errorf("the stream of the page: %w", err)
	}
	return nil
}

// readWebUIStream reads the web UI's event stream, and returns the error that ended the stream.
func (c *servers) readWebUIStream(ctx context.Context) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.endpoints[leader]+"/page/stream",
		strings.NewReader(`{"view":"locks"}`))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	n, err := io.Copy(io.Discard, resp.Body)
	return errors.Join(fmt.Errorf("%s, and its end after %d bytes", resp.Status, n), err)
}

// runCommand runs a conch command with the nodes' binary, and discards the output.
func (c *servers) runCommand(ctx context.Context, args ...string) error {
	args = append(args, "--endpoints", strings.Join(c.endpoints, ","), "--timeout", "1m")
	cmd := exec.CommandContext(ctx, c.binary, args...)
	var said bytes.Buffer
	cmd.Stderr = &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("conch %s: %w: %s", strings.Join(args, " "), err, said.Bytes())
	}
	return nil
}
