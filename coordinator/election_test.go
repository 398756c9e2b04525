package coordinator

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

func campaignRequest(session, sequence uint64, name, value string) *api.CampaignRequest {
	return &api.CampaignRequest{Session: session, Sequence: sequence, Name: name, Value: []byte(value)}
}

func (c *testClient) callCampaign(q *api.CampaignRequest) *api.Response {
	c.t.Helper()
	return c.callAndWait(&api.Request{Op: &api.Request_Campaign{Campaign: q}})
}

// mustLead campaigns, and fails the test unless the candidate is elected immediately.
func (c *testClient) mustLead(session, sequence uint64, name, value string) *api.CampaignResponse {
	c.t.Helper()
	response := c.callCampaign(campaignRequest(session, sequence, name, value))
	r := response.GetCampaign()
	if r.GetState() != api.ClaimState_CLAIM_GRANTED {
		c.t.Fatalf("the campaign in the election %q got {%v}, want CLAIM_GRANTED", name, response)
	}
	return r
}

// mustQueue campaigns, and fails the test unless the candidate has to wait.
func (c *testClient) mustQueue(session, sequence uint64, name, value string) *api.CampaignResponse {
	c.t.Helper()
	response := c.callCampaign(campaignRequest(session, sequence, name, value))
	r := response.GetCampaign()
	if r.GetState() != api.ClaimState_CLAIM_QUEUED {
		c.t.Fatalf("the campaign in the election %q got {%v}, want CLAIM_QUEUED", name, response)
	}
	return r
}

func (c *testClient) electionInfo(name string) *api.ElectionInfo {
	c.t.Helper()
	return c.mustCall(showElection(name)).GetShowElection().GetElection()
}

func showElection(name string) *api.Request {
	return &api.Request{Op: &api.Request_ShowElection{ShowElection: &api.ShowElectionRequest{Name: name}}}
}

func electionHistory(name string) *api.Request {
	return &api.Request{Op: &api.Request_ElectionHistory{ElectionHistory: &api.ElectionHistoryRequest{Name: name}}}
}

func proclaimRequest(session, sequence uint64, name string, token uint64, value string) *api.Request {
	return &api.Request{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{
		Session: session, Sequence: sequence, Name: name, Token: token, Value: []byte(value),
	}}}
}

func resignRequest(session, sequence uint64, name string, token uint64) *api.Request {
	return &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{
		Session: session, Sequence: sequence, Name: name, Token: token, Reason: "test",
	}}}
}

func transferTo(session, sequence uint64, name string, token, to uint64) *api.Request {
	return &api.Request{Op: &api.Request_Transfer{Transfer: &api.TransferRequest{
		Session: session, Sequence: sequence, Name: name, Token: token, To: to, Reason: "test",
	}}}
}

func watchElections(key, end string, from uint64) *api.WatchRequest {
	q := watchKeys(key, end, from)
	q.Space = api.Space_ELECTIONS
	return q
}

func infoOf(t *testing.T, kv *api.KeyValue) *api.ElectionInfo {
	t.Helper()
	info := &api.ElectionInfo{}
	if err := info.UnmarshalVT(kv.GetValue()); err != nil {
		t.Fatalf("decoding the value of %q as an election failed: %v", kv.GetKey(), err)
	}
	return info
}

// TestInvalidElectionRequestsAreRejectedAndHaveNoEffect checks that invalid election requests get a definite rejection that names the
// cause, and have no effect.
func TestInvalidElectionRequestsAreRejectedAndHaveNoEffect(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		leader, waiter, other := a.openSession(time.Minute), a.openSession(time.Minute), a.openSession(time.Minute)
		leads := a.mustLead(leader, 1, "e", "v")
		a.mustQueue(waiter, 1, "e", "w")
		before := a.electionInfo("e")
		token := leads.GetToken()
		const notHeld, noCandidate = "does not hold it with that token", "has no waiting candidate"
		aging := campaignRequest(other, 9, "e", "")
		aging.AgingMs = 5000
		for i, x := range []struct {
			name string
			req  *api.Request
			code api.Code
			want string
		}{
			{"show of an unknown election", showElection("nowhere"), api.Code_NOT_FOUND, `election "nowhere"`},
			{"history of an unknown election", electionHistory("nowhere"), api.Code_NOT_FOUND, `election "nowhere"`},
			{
				"proclaim in an unknown election", proclaimRequest(0, 0, "nowhere", 7, "x"), api.Code_TOKEN_MISMATCH,
				`election "nowhere", token 7`,
			},
			{
				"proclaim by a candidate", proclaimRequest(waiter, 2, "e", token, "x"),
				api.Code_NOT_HOLDER, notHeld,
			},
			{"proclaim with an old token", proclaimRequest(leader, 2, "e", token+1, "x"), api.Code_NOT_HOLDER, notHeld},
			{
				"proclaim for another token", proclaimRequest(0, 0, "e", token+1, "x"), api.Code_TOKEN_MISMATCH,
				fmt.Sprintf("which is %d", token),
			},
			{"resign by another", resignRequest(other, 1, "e", token), api.Code_NOT_HOLDER, notHeld},
			{"resign in an unknown election", resignRequest(leader, 3, "nowhere", token), api.Code_NOT_HOLDER, notHeld},
			{"transfer to nobody", transferTo(leader, 4, "e", token, 99), api.Code_NOT_FOUND, noCandidate},
			{"transfer to no candidate", transferTo(leader, 5, "e", token, other), api.Code_NOT_FOUND, noCandidate},
			{"transfer to the leader", transferTo(leader, 6, "e", token, leader), api.Code_NOT_FOUND, noCandidate},
			{"transfer by an operator to nobody", transferTo(0, 0, "e", token, 99), api.Code_NOT_FOUND, "session 99"},
			{
				"another aging interval", &api.Request{Op: &api.Request_Campaign{Campaign: aging}},
				api.Code_AGING_MISMATCH, "60000 ms, not 5000",
			},
			{"campaign without a session", &api.Request{
				Op: &api.Request_Campaign{Campaign: campaignRequest(999, 1, "e", "")},
			}, api.Code_SESSION_NOT_FOUND, "session 999"},
		} {
			checkRejection(t, fmt.Sprintf("%d. %s", i, x.name), a.callAndWait(x.req).GetError(), x.code, x.want)
		}
		// A sequence number belongs either to a lock request or to a candidacy.
		e := a.callAcquire(acquireRequest(leader, 1, "x")).GetError()
		if e.GetCode() != api.Code_INVALID_ARGUMENT || !strings.Contains(e.GetMessage(), "candidacy") {
			t.Errorf("an acquire that reuses the sequence number of a campaign got {%v}, want INVALID_ARGUMENT with \"candidacy\"", e)
		}
		after := a.electionInfo("e")
		if before.GetRevision() != after.GetRevision() {
			t.Errorf("after the rejected requests, the election's revision is %d, want the unchanged %d",
				after.GetRevision(), before.GetRevision())
		}
		if value := after.GetLeader().GetValue(); !bytes.Equal(value, []byte("v")) {
			t.Errorf("after the rejected requests, the leader's value is %q, want v", value)
		}
		if n := after.GetCandidateCount(); n != 1 {
			t.Errorf("after the rejected requests, the election has %d candidates, want 1", n)
		}
		// A candidate whose session has ended is no longer a candidate.
		a.mustCall(&api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: waiter}}})
		if e := a.callAndWait(transferTo(leader, 7, "e", token, waiter)).GetError(); e.GetCode() != api.Code_NOT_FOUND || !e.GetDefinite() {
			t.Errorf("a transfer to a candidate whose session has ended got %v, want a definite NOT_FOUND", e)
		}
		if info := a.electionInfo("e"); info.GetLeader().GetSession() != leader {
			t.Errorf("after the rejected transfer, the election is %v, want session %d to lead", info, leader)
		}
	})
}

func TestElectionRequestsWithMissingOrOutOfRangeFieldsAreRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		s := a.openSession(time.Minute)
		stand := func(change func(*api.CampaignRequest)) *api.Request {
			q := campaignRequest(s, 1, "e", "v")
			change(q)
			return &api.Request{Op: &api.Request_Campaign{Campaign: q}}
		}
		large := strings.Repeat("v", 64<<10+1)
		for _, x := range []struct {
			name string
			req  *api.Request
			want string
		}{
			{"no session", stand(func(q *api.CampaignRequest) { q.Session = 0 }), "the session is missing: 0 is no session"},
			{
				"no sequence", stand(func(q *api.CampaignRequest) { q.Sequence = 0 }),
				"the sequence is missing: sequences of a session count from 1",
			},
			{"no name", stand(func(q *api.CampaignRequest) { q.Name = "" }), "the name is empty: 1 to 512 bytes of UTF-8 are allowed"},
			{
				"large value", stand(func(q *api.CampaignRequest) { q.Value = []byte(large) }),
				"a value of 65537 bytes: at most 65536 are allowed",
			},
			{"high priority", stand(func(q *api.CampaignRequest) { q.Priority = 1001 }), "priority 1001: -1000 to 1000 are allowed"},
			{"low priority", stand(func(q *api.CampaignRequest) { q.Priority = -1001 }), "priority -1001: -1000 to 1000 are allowed"},
			{
				"long tenure", stand(func(q *api.CampaignRequest) { q.TenureMs = 1 << 60 }),
				"a minimum tenure of 1152921504606846976 ms: 0 to 2592000000 are allowed, and 0",
			},
			{
				"short aging", stand(func(q *api.CampaignRequest) { q.AgingMs = 999 }),
				"an aging interval of 999 ms: 1000 to 31536000000 are allowed, and 0",
			},
			{
				"long aging", stand(func(q *api.CampaignRequest) { q.AgingMs = 31_536_000_001 }),
				"an aging interval of 31536000001 ms: 1000 to 31536000000 are allowed, and 0",
			},
			{
				"long wait", stand(func(q *api.CampaignRequest) { q.WaitMs = 1 << 40 }),
				"a wait of 1099511627776 ms: 0 to 31536000000 are allowed, and 0",
			},
			{"long label", stand(func(q *api.CampaignRequest) { q.Labels = map[string]string{"k": strings.Repeat("v", 257)} }), "labels: "},
			{"large proclamation", proclaimRequest(s, 1, "e", 1, large), "a value of 65537 bytes: at most 65536 are allowed"},
			{"no token", proclaimRequest(s, 1, "e", 0, ""), "the token is missing: 0 is no token"},
			{"half a sequence", proclaimRequest(s, 0, "e", 1, ""), "the sequence is missing: sequences of a session count from 1"},
			{"the other half", resignRequest(0, 1, "e", 1), "the session is missing: 0 is no session"},
			{"control character", resignRequest(s, 1, "a\nb", 1), "control character U+000A"},
			{"no successor", transferTo(s, 1, "e", 1, 0), "the candidate is missing: 0 is no session"},
			{"long reason", &api.Request{
				Op: &api.Request_Resign{Resign: &api.ResignRequest{Name: "e", Token: 1, Reason: strings.Repeat("r", 257)}},
			}, "the reason has 257 bytes: at most 256 bytes of UTF-8 are allowed"},
			{"no election", showElection(""), "name: the name is empty"},
			{"history of none", electionHistory(""), "name: the name is empty"},
			{"long page", &api.Request{
				Op: &api.Request_ListElections{ListElections: &api.ListElectionsRequest{Limit: 10_001}},
			}, "limit: got 10001: must be at most 10000"},
		} {
			checkRejection(t, x.name, a.callAndWait(x.req).GetError(), api.Code_INVALID_ARGUMENT, x.want)
		}
		// A request that is just within the limits is accepted.
		q := campaignRequest(s, 1, "e", large[1:])
		q.Priority, q.TenureMs, q.AgingMs = -1000, 2_592_000_000, 31_536_000_000
		if r := a.callCampaign(q); r.GetCampaign().GetState() != api.ClaimState_CLAIM_GRANTED {
			t.Errorf("a campaign exactly at the limits got %v, want CLAIM_GRANTED", r)
		}
	})
}

// TestElectionResponsesWithLargeValuesArePagedOrTruncated checks that large values do not make a response exceed its size limit.
func TestElectionResponsesWithLargeValuesArePagedOrTruncated(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		const n = 60 // 60 values of 64 KiB exceed the maximum response size
		large := strings.Repeat("v", 64<<10)
		var s [n]uint64
		for i := range s {
			s[i] = a.openSession(time.Minute)
		}
		for i := range s {
			a.mustLead(s[i], 1, fmt.Sprintf("e%02d", i), large)
		}
		seen, after, pages := 0, "", 0
		for {
			pages++
			r := a.mustCall(&api.Request{Op: &api.Request_ListElections{ListElections: &api.ListElectionsRequest{
				Prefix: "e", After: after,
			}}}).GetListElections()
			for _, x := range r.GetElections() {
				if x.GetName() <= after || len(x.GetLeader().GetValue()) != len(large) {
					t.Fatalf("election %q is listed after %q with a value of %d bytes, want ascending names and %d bytes",
						x.GetName(), after, len(x.GetLeader().GetValue()), len(large))
				}
				after = x.GetName()
				seen++
			}
			if !r.GetMore() {
				break
			}
		}
		if seen != n || pages < 2 {
			t.Errorf("%d elections are listed on %d pages, want %d on at least 2", seen, pages, n)
		}
		// The response lists the first candidates, as many as fit.
		leads := a.mustLead(s[0], 2, "x", large)
		for i := 1; i < n; i++ {
			a.mustQueue(s[i], 2, "x", large)
		}
		info := a.electionInfo("x")
		if info.GetCandidateCount() != n-1 {
			t.Errorf("the election counts %d candidates, want %d", info.GetCandidateCount(), n-1)
		}
		if l := info.GetCandidates(); len(l) == 0 || len(l) >= n-1 {
			t.Errorf("ShowElection lists %d candidates, want between 1 and %d", len(l), n-2)
		} else if l[0].GetSession() != s[1] {
			t.Errorf("the first listed candidate is session %d, want %d", l[0].GetSession(), s[1])
		}
		// The history lists the newest tenures, as many as fit.
		token := leads.GetToken()
		for i := range n - 1 {
			a.mustCall(resignRequest(s[i], 3, "x", token))
			token = a.claimEvent(s[i+1], 2).GetLeads().GetToken()
		}
		l := a.mustCall(electionHistory("x")).GetElectionHistory().GetTenures()
		if len(l) == 0 || len(l) >= n {
			t.Fatalf("the history lists %d leadership terms, want between 1 and %d", len(l), n-1)
		}
		if first, last := l[0].GetTerm(), l[len(l)-1].GetTerm(); last != n || first != uint64(n-len(l)+1) {
			t.Errorf("the history lists the terms %d to %d, want %d to %d", first, last, n-len(l)+1, n)
		}
	})
}
