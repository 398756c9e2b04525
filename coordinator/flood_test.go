package coordinator

import (
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/watch"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestFloodingClientIsLimitedWhileOthersAreServed checks that a client that opens sessions, queues claims and starts watches
// until it is rejected gets no more than the limits allow, and that another client is served throughout.
func TestFloodingClientIsLimitedWhileOthersAreServed(t *testing.T) {
	node := newMemNode(t, func(cfg *Config) {
		cfg.Limits.Sessions, cfg.Limits.Waiters, cfg.Limits.ClaimsOfSession = 500, 300, 1000
	})
	good := node.connectClient()
	session := good.openSession(time.Minute)
	sequence := uint64(0)
	served := func() {
		t.Helper()
		sequence += 2
		grant := good.mustAcquire(session, sequence-1, "own")
		if r := good.callRelease(session, sequence, "own", grant.GetToken()); r.GetError() != nil {
			t.Fatalf("the well-behaved client's release got %v, want no error", r)
		}
	}
	bad := node.connectClient()
	// flood sends requests until a request is rejected. The parameter most limits the number of requests.
	flood := func(what string, most int, want api.Code, request func(i int) *api.Request) {
		t.Helper()
		var ids []uint64
		for i := range most {
			ids = append(ids, bad.sendRequest(request(i)))
			if i%100 == 0 {
				served()
			}
		}
		refused := 0
		for _, id := range ids {
			if e := bad.awaitResponse(id).GetError(); e.GetCode() == want {
				refused++
				if !e.GetDefinite() || e.GetMessage() == "" {
					t.Errorf("flood of %s: the rejection is {%v}, want it to be definite and to have a message", what, e)
				}
			} else if e != nil {
				t.Fatalf("flood of %s: got the error %v, want none or %v", what, e, want)
			}
		}
		if refused == 0 || refused == most {
			t.Errorf("flood of %s: %d of %d requests were rejected, want some but not all", what, refused, most)
		}
		served()
	}
	own := bad.openSession(time.Minute)
	flood("sessions", 700, api.Code_LIMIT_REACHED, func(int) *api.Request {
		return &api.Request{Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{Nonce: newNonce(), TtlMs: 60_000}}}
	})
	flood("lock requests for one lock", 400, api.Code_LIMIT_REACHED, func(i int) *api.Request {
		return &api.Request{Op: &api.Request_Acquire{Acquire: acquireRequest(own, uint64(i+1), "x")}}
	})
	flood("lock requests of one session", 1000, api.Code_LIMIT_REACHED, func(i int) *api.Request {
		return &api.Request{Op: &api.Request_Acquire{Acquire: acquireRequest(own, uint64(i+1001), fmt.Sprint("y", i))}}
	})
	flood("watches", watch.MaxWatches+100, api.Code_LIMIT_REACHED, func(i int) *api.Request {
		return &api.Request{Op: &api.Request_Watch{Watch: watchKeys(fmt.Sprint("k", i), "", 0)}}
	})
	// Rejections at a limit do not delay requests that reduce the load.
	bad.sendKeepAlive(own, 1)
	bad.awaitEvent("the keep-alive acknowledgement", func(r *api.Response) bool { return r.GetAlive() != nil })
	r := bad.callAndWait(&api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: own}}})
	if r.GetError() != nil {
		t.Errorf("closing the flooding client's session got %v, want no error", r)
	}
	served()
}

// TestReleasesSucceedDespiteFullQuotaAndInFlightLimit checks that keep-alives, releases, cancellations, resignations and session
// closes are executed even when the quota is exhausted and the limit of in-flight requests is reached.
func TestReleasesSucceedDespiteFullQuotaAndInFlightLimit(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) { cfg.Limits.Store.QuotaBytes, cfg.MaxInFlight = 4<<20, 4 })
		a, b := node.connectClient(), node.connectClient()
		session, other := a.openSession(time.Minute), b.openSession(time.Minute)
		held := a.mustAcquire(session, 1, "held")
		r := a.callAndWait(&api.Request{
			Op: &api.Request_Campaign{Campaign: &api.CampaignRequest{Session: session, Sequence: 2, Name: "e"}},
		})
		if r.GetError() != nil {
			t.Fatalf("the campaign got %v, want no error", r)
		}
		term := a.mustCall(&api.Request{Op: &api.Request_ShowElection{ShowElection: &api.ShowElectionRequest{Name: "e"}}}).
			GetShowElection().GetElection().GetToken()
		waits := b.callAndWait(&api.Request{Op: &api.Request_Acquire{Acquire: acquireRequest(other, 1, "held")}})
		if waits.GetAcquire().GetState() != api.ClaimState_CLAIM_QUEUED {
			t.Fatalf("the acquire of a held lock got %v, want CLAIM_QUEUED", waits)
		}
		// 1. Exhaust the quota.
		full := false
		for i := 0; i < 100 && !full; i++ {
			e := a.callAndWait(putRequest(fmt.Sprint("fill", i), strings.Repeat("v", 200<<10))).GetError()
			full = e.GetCode() == api.Code_NO_SPACE
			if e != nil && !full {
				t.Fatalf("put %d got %v, want no error or NO_SPACE", i, e)
			}
		}
		if !full {
			t.Fatal("none of 100 puts of 200 KiB got NO_SPACE, want them to exhaust the quota of 4 MiB")
		}
		// 2. Reach the limit of in-flight requests with reads, which get no response while the event loop is blocked.
		gate := make(chan struct{})
		if err := node.defaultCell.loop.Group.Do(func() { <-gate }); err != nil {
			t.Fatal(err)
		}
		var refused *api.Error
		var reads []uint64
		for range 8 {
			reads = append(reads, a.sendRequest(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}))
		}
		relief := []uint64{
			a.sendRequest(&api.Request{
				Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: session, Sequence: 3, Name: "held", Token: held.GetToken()}},
			}),
			a.sendRequest(&api.Request{
				Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{Session: other, Sequence: 2, ClaimSequence: 1}},
			}),
			a.sendRequest(&api.Request{
				Op: &api.Request_Resign{Resign: &api.ResignRequest{Session: session, Sequence: 4, Name: "e", Token: term}},
			}),
		}
		a.sendKeepAlive(session, 7)
		relief = append(relief,
			a.sendRequest(&api.Request{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{Session: other, Reason: "test"}}}))
		// The goroutine that reads the stream immediately rejects requests beyond the limit, while the event loop is still
		// blocked.
		refused = a.awaitResponse(reads[7]).GetError()
		checkRetryableRejection(t, "the eighth request with an in-flight limit of 4", refused, api.Code_OVERLOADED)
		close(gate)
		for i, id := range relief {
			if e := a.awaitResponse(id).GetError(); e != nil {
				t.Errorf("request %d of [release, cancel, resign, end session] got the error %v under overload, want none", i, e)
			}
		}
		a.awaitEvent("the keep-alive acknowledgement", func(r *api.Response) bool {
			return len(r.GetAlive().GetSessions()) > 0 && r.GetAlive().GetSessions()[0].GetNumber() == 7
		})
		if r := a.callAndWait(
			&api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: session}}},
		); r.GetError() != nil {
			t.Errorf("closing the session with an exhausted quota got %v, want no error", r)
		}
	})
}

func TestRequestsAboveInFlightLimitAreRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		// Requests time out before the node is stale.
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.MaxInFlight, cfg.RequestTimeout = 4, time.Second })
		follower := c.anyFollower()
		a := connectClient(t, c.addressOf(follower))
		session := a.openSession(time.Minute)
		grant := a.mustAcquire(session, 1, "held")
		for i := range c.nodes {
			if i != follower {
				c.killNode(i)
			}
		}
		eventually(t, "the loss of the leader", func() bool { return c.nodes[follower].Leader() == "" })
		// No request gets a response now, so requests pile up.
		var ids []uint64
		for i := range 5 {
			ids = append(ids, a.sendRequest(&api.Request{Op: &api.Request_Acquire{Acquire: acquireRequest(session, uint64(2+i), "x")}}))
		}
		e := a.awaitResponse(ids[4]).GetError()
		checkRetryableRejection(t, "the fifth request with an in-flight limit of 4", e, api.Code_OVERLOADED)
		// A release is not rejected because of the overload.
		r := a.callRelease(session, 20, "held", grant.GetToken())
		if r.GetError().GetCode() != api.Code_NO_LEADER && r.GetError().GetCode() != api.Code_UNKNOWN_OUTCOME {
			t.Errorf("a release on an overloaded node without a leader got %v, want NO_LEADER or UNKNOWN_OUTCOME", r)
		}
	})
}

// randomJunk returns various bytes that are not a valid protocol exchange.
func randomJunk(rng *rand.Rand) []byte {
	b := make([]byte, 1+rng.IntN(2000))
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	switch rng.IntN(4) {
	case 0:
		return append([]byte(drpcmigrate.DRPCHeader), b...)
	case 1:
		return append([]byte("GET /metrics HTTP/1.1\r\nHost: "), b...)
	case 2: // a truncated TLS record
		return append([]byte{22, 3, 1, 0x40, 0}, b...)
	}
	return b
}

// TestTLSPortsSurviveRandomBytes sends random bytes to both ports of a TLS cluster, inside and outside a TLS connection. Clients
// and nodes must not be affected.
func TestTLSPortsSurviveRandomBytes(t *testing.T) {
	cert, _ := newTestCertificate(t)
	insecure := &tls.Config{InsecureSkipVerify: true}
	c := newTestCluster(t, 3, func(cfg *Config) {
		server := &tls.Config{Certificates: []tls.Certificate{cert}}
		cfg.ClientTLS, cfg.PeerServerTLS, cfg.PeerClientTLS = staticTLS(server), staticTLS(server), staticTLS(insecure)
		cfg.idleTimeout = time.Second
	})
	raw, err := tls.Dial("tcp", c.addressOf(0), insecure)
	if err != nil {
		t.Fatal(err)
	}
	conn := drpcconn.New(drpcmigrate.NewHeaderConn(raw, drpcmigrate.DRPCHeader))
	t.Cleanup(func() { _ = conn.Close() })
	good := sendHello(t, conn)
	good.mustPut("k", "v")
	rng := rand.New(rand.NewPCG(3, 4))
	for i := range 120 {
		address := c.addressOf(i % 3)
		if i%2 == 0 {
			address = c.nodes[i%3].PeerAddress()
		}
		raw, err := testnet.Dial(t, address)
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		conn := raw
		if i%4 < 2 {
			secured := tls.Client(raw, insecure)
			_ = secured.SetDeadline(time.Now().Add(waitTimeout))
			if secured.Handshake() == nil {
				conn = secured
			}
		}
		_, _ = conn.Write(randomJunk(rng)) // the server may have closed the connection already
		if i%3 == 0 {
			_ = raw.Close()
		}
	}
	for i := range 5 {
		good.mustPut(fmt.Sprint("k", i), "v")
	}
	for _, s := range c.nodes {
		if p := s.transport.Stats().Panics; p > 0 {
			t.Errorf("the peer transport of %s counts %d panics, want 0", s.Name(), p)
		}
	}
}
