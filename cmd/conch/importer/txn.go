package importer

import (
	"context"
	"errors"

	"github.com/conch-lock/conch/sdk"
)

// These limits apply to each transaction that an import writes.
const (
	maxTxnOps   = 256
	maxTxnBytes = 512 << 10
)

// destination runs the transactions of an import in a cell, and continues after a failover.
type destination struct {
	*sdk.Client
	session *sdk.Session // opened by the first write, and closed with the client
}

// read runs a transaction that writes nothing, and retries it while its outcome is unknown.
func (d *destination) read(ctx context.Context, t sdk.Txn) (sdk.TxnResult, error) {
	for {
		result, err := d.Txn(ctx, t)
		if !errors.Is(err, sdk.ErrUnknownOutcome) || ctx.Err() != nil {
			return result, err
		}
	}
}

// write runs a transaction that is safe to apply twice in a row. It uses a session, whose sequence numbers keep a late copy of the
// request from overwriting a later value. If the session is lost, write closes it and repeats the transaction in a new session.
func (d *destination) write(ctx context.Context, t sdk.Txn) (sdk.TxnResult, error) {
	for {
		if d.session == nil {
			session, err := d.NewSession(ctx)
			if err != nil {
				return sdk.TxnResult{}, err
			}
			d.session = session
		}
		result, err := d.session.Txn(ctx, t)
		if err == nil || d.session.Err() == nil || ctx.Err() != nil {
			return result, err
		}
		_ = d.session.Close(ctx) // If this fails, the session expires.
		d.session = nil
	}
}
