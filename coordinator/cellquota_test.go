package coordinator

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// A cell enforces the maximum quota also while `default` has no quorum.
func TestMaxCellQuotaIsEnforcedEvenWithoutDefaultCellQuorum(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		s := c.nodes[0]
		configure := func(cell string, q *api.ConfigureRequest, want api.Code) {
			t.Helper()
			if _, e := callInCell(t, s, cell, q); e.GetCode() != want {
				t.Fatalf("Configure {%v} in the cell %q got the error %v, want the code %v", q, cell, e, want)
			}
		}
		const allowed = api.Code(0)
		eventually(t, "the cell to be created", func() bool {
			_, e := callInCell(t, s, "", &api.ChangeCellRequest{
				Change:     api.CellChange_CREATE_CELL,
				Name:       "team",
				On:         []string{"n1"},
				QuotaBytes: 64 << 20,
				Nonce:      1,
			})
			return e == nil
		})
		eventually(t, "the cell to serve", func() bool { return putInCell(t, s, "team") == nil })
		configure("", &api.ConfigureRequest{MaxCellQuotaBytes: 32 << 20}, allowed)
		configure("", &api.ConfigureRequest{QuotaBytes: 4 << 30}, allowed)
		configure("team", &api.ConfigureRequest{QuotaBytes: 65 << 20}, api.Code_CELL_REFUSED)
		configure("team", &api.ConfigureRequest{MaxCellQuotaBytes: 1 << 30}, api.Code_INVALID_ARGUMENT)
		configure("team", &api.ConfigureRequest{RemoveMaxCellQuota: true}, api.Code_INVALID_ARGUMENT)
		configure("team", &api.ConfigureRequest{QuotaBytes: 48 << 20}, allowed) // lowering is never rejected
		configure("", &api.ConfigureRequest{RemoveMaxCellQuota: true}, allowed)
		configure("team", &api.ConfigureRequest{QuotaBytes: 65 << 20}, allowed)
		configure("", &api.ConfigureRequest{MaxCellQuotaBytes: 100 << 20}, allowed)

		c.killNode(1)
		c.killNode(2)
		configure("team", &api.ConfigureRequest{QuotaBytes: 100<<20 + 1}, api.Code_CELL_REFUSED)
		configure("team", &api.ConfigureRequest{QuotaBytes: 100 << 20}, allowed)
	})
}
