package service

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

// ask sends a request, and returns its client after the response.
func (n *node) ask(kind string, q any) *client {
	c := n.submitRequest("", nil, kind, q)
	n.runUntilIdle()
	if c.answer == nil || c.answer.GetError() != nil {
		n.tb.Fatalf("the %s request got the response {%v}, want a success", kind, c.answer)
	}
	return c
}

// Each waiter for an etcd lock sends this request, so thousands of them must fit into the memory for responses.
func TestScanWithSmallLimitReservesMemoryOnlyForItsResult(t *testing.T) {
	n := newNode(t, 1)
	for i := range 2 * maxVisitedInline {
		n.ask("txn", &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: &api.PutOp{Key: fmt.Append(nil, "job/", i)}}}}})
	}
	c := n.ask("range", &api.RangeRequest{Key: []byte("job/"), RangeEnd: []byte("job0"), Limit: 1, Order: api.Order_ORDER_CREATE})
	if kvs := c.answer.GetRange().GetKvs(); len(kvs) != 1 || string(kvs[0].GetKey()) != "job/0" {
		t.Errorf("the scan returned %v, want job/0", kvs)
	}
	if c.reservedBytes > 1024 {
		t.Errorf("the scan reserved %d bytes, want at most 1024", c.reservedBytes)
	}
}

func TestHistoryThatCompactionOvertakesHasNoGap(t *testing.T) {
	const terms = 4 * maxHistoryStepRevisions
	for turns := 1; ; turns++ {
		n := newNode(t, 1)
		n.service.backlog.cfg.MaxTurnTime = 0 // one step in each turn
		session := n.ask("open_session", &api.OpenSessionRequest{TtlMs: 60_000, Nonce: []byte("0123456789abcdef")})
		id := session.answer.GetOpenSession().GetSession()
		for i := uint64(0); i < 2*terms; i += 2 {
			term := n.ask("campaign", &api.CampaignRequest{Session: id, Sequence: i + 1, Acked: i, Name: "e"}).answer.GetCampaign()
			n.ask("resign", &api.ResignRequest{Session: id, Sequence: i + 2, Acked: i + 1, Name: "e", Token: term.GetToken()})
		}
		c := n.submitRequest("", nil, "election_history", &api.ElectionHistoryRequest{Name: "e", Limit: MaxPage})
		for range turns {
			n.runTurn()
		}
		if c.answer != nil {
			if turns < 8 {
				t.Fatalf("the history took %d turns, want at least 8 steps", turns)
			}
			return
		}
		n.cell.Submit(n.now, &machine.Compact{Revision: terms + terms/2}, func(machine.Reply, error) {})
		n.runUntilIdle()
		list := c.answer.GetElectionHistory().GetTenures()
		if len(list) < terms/4 {
			t.Fatalf("with a compaction after %d turns, the history has %d terms, want at least %d", turns, len(list), terms/4)
		}
		for i, x := range list {
			if want := uint64(terms - len(list) + i + 1); x.GetTerm() != want || x.GetToRevision() == 0 {
				t.Fatalf("with a compaction after %d turns, entry %d is {%v}, want the ended term %d", turns, i, x, want)
			}
		}
	}
}
