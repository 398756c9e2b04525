package etcd

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestRejectedRequestsReturnEtcdErrors checks the exact errors of rejected requests, because programs compare them.
func TestRejectedRequestsReturnEtcdErrors(t *testing.T) {
	c, _ := sharedClient(t)
	must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "refusals/a", "v"))
	two := []clientv3.Op{clientv3.OpPut("refusals/a", "1"), clientv3.OpPut("refusals/a", "2")}
	many := make([]clientv3.Op, 129)
	for i := range many {
		many[i] = clientv3.OpGet("refusals/a")
	}
	for name, x := range map[string]struct {
		do   func() error
		want error
	}{
		"no key": {func() error {
			_, err := c.Put(timeoutContext(t), "", "v")
			return err
		}, rpctypes.ErrEmptyKey},
		"a key twice": {func() error {
			_, err := c.Txn(timeoutContext(t)).Then(two...).Commit()
			return err
		}, rpctypes.ErrDuplicateKey},
		"129 operations": {func() error {
			_, err := c.Txn(timeoutContext(t)).Then(many...).Commit()
			return err
		}, rpctypes.ErrTooManyOps},
		"an unknown lease": {func() error {
			_, err := c.Put(timeoutContext(t), "k", "v", clientv3.WithLease(77))
			return err
		}, rpctypes.ErrLeaseNotFound},
		"an unknown key": {func() error {
			_, err := c.Put(timeoutContext(t), "no", "", clientv3.WithIgnoreValue())
			return err
		}, rpctypes.ErrKeyNotFound},
		"a future revision": {func() error {
			_, err := c.Get(timeoutContext(t), "k", clientv3.WithRev(1<<40))
			return err
		}, rpctypes.ErrFutureRev},
		"a huge value": {func() error {
			_, err := c.Put(timeoutContext(t), "k", strings.Repeat("v", 1_600_000))
			return err
		}, rpctypes.ErrRequestTooLarge},
		"a huge key": {func() error {
			_, err := c.Put(timeoutContext(t), strings.Repeat("k", 5000), "")
			return err
		}, rpctypes.ErrRequestTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			if err := x.do(); !errors.Is(err, x.want) {
				t.Errorf("the request returned %v, want %v", err, x.want)
			}
		})
	}
}

// TestLargeRangeIsReturnedCompletelyUnlessLimitIsSet reads more data than fits into one response of the cell. An etcd client assumes that
// the response to a request without a limit is complete.
func TestLargeRangeIsReturnedCompletelyUnlessLimitIsSet(t *testing.T) {
	c, _ := sharedClient(t)
	const n = 3000 // values of 2 KiB each, 6 MB in total
	putKeys(t, c, "whole/", n, 2048)
	for name, options := range map[string][]clientv3.OpOption{
		"by key":           nil,
		"by key, reversed": {clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)},
		"by revision":      {clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend)},
	} {
		t.Run(name, func(t *testing.T) {
			r := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "whole/", append(options, clientv3.WithPrefix())...))
			if len(r.Kvs) != n || r.Count != n {
				t.Fatalf("Get returned %d keys and the count %d, want %d for both", len(r.Kvs), r.Count, n)
			}
			if r.More {
				t.Fatal("Get without a limit returned More = true, want false")
			}
			first, last := string(r.Kvs[0].Key), string(r.Kvs[n-1].Key)
			if name == "by key, reversed" {
				first, last = last, first
			}
			if first != "whole/000000" || last != "whole/002999" {
				t.Errorf("the keys that Get returned range from %s to %s, want whole/000000 to whole/002999", first, last)
			}
		})
	}
	r := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "whole/", clientv3.WithPrefix(), clientv3.WithLimit(10)))
	if len(r.Kvs) != 10 || r.Count != n {
		t.Errorf("Get with a limit of 10 returned %d keys and the count %d, want 10 and %d", len(r.Kvs), r.Count, n)
	}
	if !r.More {
		t.Error("Get with a limit of 10 returned More = false, want true")
	}
}

// TestResponseHeadersHaveMatchingRevisionsAndClusterID checks that response headers are consistent, because some clients leave a node whose
// headers are not.
func TestResponseHeadersHaveMatchingRevisionsAndClusterID(t *testing.T) {
	c, _ := sharedClient(t)
	p := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "headers/a", "v"))
	g := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "headers/a"))
	if p.Header.Revision != g.Kvs[0].ModRevision {
		t.Errorf("the header of Put has revision %d, want the key's mod revision %d", p.Header.Revision, g.Kvs[0].ModRevision)
	}
	for field, got := range map[string]uint64{
		"ClusterId": p.Header.ClusterId, "MemberId": p.Header.MemberId, "RaftTerm": p.Header.RaftTerm,
	} {
		if got == 0 {
			t.Errorf("the header of Put has %s = 0, want a nonzero value", field)
		}
	}
	if g.Header.ClusterId != p.Header.ClusterId {
		t.Errorf("the header of Get has the cluster ID %x, want %x as for Put", g.Header.ClusterId, p.Header.ClusterId)
	}
	if g.Header.Revision < p.Header.Revision {
		t.Errorf("the header of Get has revision %d, want at least the revision %d of Put", g.Header.Revision, p.Header.Revision)
	}
	r := must[*clientv3.TxnResponse](t)(c.Txn(timeoutContext(t)).If(clientv3.Compare(clientv3.CreateRevision("headers/b"), "=", 0)).Then(
		clientv3.OpPut("headers/b", "v"), clientv3.OpGet("headers/b")).Commit())
	got := r.Responses[1].GetResponseRange()
	if got.Header.GetRevision() != r.Header.Revision || got.Kvs[0].CreateRevision != r.Header.Revision {
		t.Errorf("the range within a transaction returned %v, want %d as the header's revision and as the key's create revision",
			got, r.Header.Revision)
	}
}

func getJSON(t *testing.T, url string, v any) int {
	t.Helper()
	r, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Body.Close() }()
	text, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		t.Fatalf("reading the JSON response of %s: %v: %s", url, err, text)
	}
	return r.StatusCode
}

func TestHTTPEndpointsReportEtcdVersionAndHealthyNode(t *testing.T) {
	_, endpoint := sharedClient(t)
	var version struct{ Etcdserver, Etcdcluster string }
	code := getJSON(t, "http://"+endpoint+"/version", &version)
	if code != 200 {
		t.Errorf("/version returned status %d, want 200", code)
	}
	if version.Etcdserver != "3.6.0" || version.Etcdcluster != "3.6.0" {
		t.Errorf("/version returned etcdserver %q and etcdcluster %q, want 3.6.0 for both", version.Etcdserver, version.Etcdcluster)
	}
	var health struct{ Health string }
	if code := getJSON(t, "http://"+endpoint+"/health", &health); code != 200 || health.Health != "true" {
		t.Errorf(`/health returned status %d and health %q, want 200 and "true"`, code, health.Health)
	}
	for _, probe := range []string{"/livez", "/readyz"} {
		r := must[*http.Response](t)(http.Get("http://" + endpoint + probe))
		_ = r.Body.Close()
		if r.StatusCode != http.StatusOK {
			t.Errorf("%s returned status %d, want 200", probe, r.StatusCode)
		}
	}
}
