// Package conchtest runs a real Conch cluster inside a test, and injects faults on demand.
//
//	func TestImportStopsWhenItsLockIsBroken(t *testing.T) {
//		c := conchtest.New(t)
//		err := c.Client().Do(t.Context(), "import", func(ctx context.Context, token sdk.Token) error {
//			c.Break("import") // as an operator does
//			return runImport(ctx, token)
//		})
//		if !errors.Is(err, sdk.ErrBroken) {
//			t.Errorf("the import ended with %v, want ErrBroken", err)
//		}
//	}
//
// [New] returns a ready cluster within milliseconds, and the cluster stops when the test ends. It runs the same
// server as conch serve, with data in memory and ports on the loopback interface. Code that creates its own client
// can connect to [Cluster.Endpoints]. As in any new cluster, fencing tokens start from the clock, so tests that run one
// after another can share a fenced database.
//
// A cluster has one node by default. [Nodes] adds more, which take about 100 ms to form a cluster. Clients behave
// the same either way: even a single node keeps all sessions and locks when it loses its leadership.
//
// Use these methods to test how a program that holds a lock handles failures:
//
//	failure                            the program  method
//	its session expires                stops        Cluster.Expire
//	an operator breaks its lock        stops        Cluster.Break
//	an operator ends its leadership    stops        Cluster.Break
//	it is disconnected beyond its TTL  stops        Cluster.Disconnect
//	it is disconnected briefly         continues    Cluster.Disconnect
//	the Raft leader fails              continues    Cluster.LoseLeader
//
// The cluster uses real time, so it does not work in a testing/synctest bubble. To speed up tests that wait for
// expiry, use a short TTL, down to [sdk.MinTTL], and a short lock delay ([sdk.WithSessionLockDelay]).
//
// This package links in the server, so import it only in tests.
package conchtest
