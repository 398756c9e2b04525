package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/failover"
	"github.com/conch-lock/conch/sdk"
)

// UploadFrom streams the backup that write produces to a node, as the initial state of a new cell. The node verifies the whole
// backup. UploadFrom returns only after write has returned.
func (s *Source) UploadFrom(ctx context.Context, write func(io.Writer) error) (*api.CellBackup, error) {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		_ = w.CloseWithError(err) // CloseWithError never fails
		written <- err
	}()
	kept, err := s.uploadToReadyNode(ctx, r)
	_ = r.Close() // closing a pipe never fails
	if failed := <-written; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
		return nil, failed
	}
	return kept, err
}

// uploadToReadyNode chooses the node first, because the backup can be read only once.
func (s *Source) uploadToReadyNode(ctx context.Context, backup io.Reader) (*api.CellBackup, error) {
	search, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if s.Socket != nil {
		local := s.httpConfig(socketEndpoint)
		local.Endpoints = []string{socketEndpoint}
		if node := local.FindReady(search); node != nil {
			defer node.Close()
			return s.upload(ctx, node, backup)
		}
	}
	failures := map[string]error{}
	cfg := s.httpConfig("")
	cfg.Failed = func(endpoint string, err error) { failures[endpoint] = err }
	if node := cfg.FindReady(search); node != nil {
		defer node.Close()
		return s.upload(ctx, node, backup)
	}
	unreachable := &sdk.UnreachableError{}
	for _, endpoint := range s.Endpoints {
		if err := failures[endpoint]; err != nil {
			unreachable.Attempts = append(unreachable.Attempts, sdk.Attempt{Endpoint: endpoint, Err: err})
		}
	}
	return nil, unreachable
}

func (s *Source) upload(ctx context.Context, node *failover.Node, backup io.Reader) (*api.CellBackup, error) {
	endpoint := node.Endpoint
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, node.URL.String()+"/snapshot", io.NopCloser(backup))
	if err == nil {
		err = s.authorize(req)
	}
	if err != nil {
		return nil, err
	}
	req.Header.Set("Expect", "100-continue") // let the node reject the request before the backup is sent
	resp, err := node.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("cannot upload the backup to %s: %w", endpoint, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, parseErrorResponse(resp)
	}
	kept := &api.CellBackup{}
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, kept)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid response from %s to the backup upload: %w", endpoint, err)
	}
	return kept, nil
}
