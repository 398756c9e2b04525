package backup

import (
	"context"
	"net/url"

	"github.com/conch-lock/conch/internal/failover"
)

// ConfirmStored tells the cluster that the backup is stored. Until then, the cluster's metrics and audit log do not count the
// backup as done, because a write or an upload can still fail after the download.
func (b Backup) ConfirmStored(ctx context.Context) error {
	var failures []error
	for _, confirm := range b.confirmations {
		if err := confirm(ctx); err != nil {
			failures = append(failures, err)
		}
	}
	return summarizeErrors(failures)
}

// newConfirmation returns a function that confirms the backup that was downloaded from target. It uses the connection of the
// download, so that a load balancer does not choose a bad node.
func (s *Source) newConfirmation(node *failover.Node, target url.URL) func(context.Context) error {
	query := target.Query()
	query.Set("stored", "true")
	target.RawQuery = query.Encode()
	return func(ctx context.Context) error {
		defer node.Close()
		resp, err := s.post(ctx, node, target.String())
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode/100 != 2 {
			return parseErrorResponse(resp)
		}
		return nil
	}
}
