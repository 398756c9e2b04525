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

// TestRefusals checks the exact errors of rejected requests, because programs compare them.
func TestRefusals(t *testing.T) {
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
		"a lease unknown": {func() error {
			_, err := c.Put(timeoutContext(t), "k", "v", clientv3.WithLease(77))
			return err
		}, rpctypes.ErrLeaseNotFound},
		"a key unknown": {func() error {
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
				t.Errorf("%v, want %v", err, x.want)
			}
		})
	}
}

// TestWholeRanges reads more data than fits into one response of the cell. An etcd client assumes that the response to a request
// without a limit is complete.
func TestWholeRanges(t *testing.T) {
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
			if len(r.Kvs) != n || r.Count != n || r.More {
				t.Fatalf("%d keys of %d, more: %v", len(r.Kvs), r.Count, r.More)
			}
			first, last := string(r.Kvs[0].Key), string(r.Kvs[n-1].Key)
			if name == "by key, reversed" {
				first, last = last, first
			}
			if first != "whole/000000" || last != "whole/002999" {
				t.Errorf("from %s to %s", first, last)
			}
		})
	}
	r := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "whole/", clientv3.WithPrefix(), clientv3.WithLimit(10)))
	if len(r.Kvs) != 10 || !r.More || r.Count != n {
		t.Errorf("10 of them: %d keys of %d, more: %v", len(r.Kvs), r.Count, r.More)
	}
}

// TestHeaders checks that response headers are consistent, because some clients leave a node whose headers are not.
func TestHeaders(t *testing.T) {
	c, _ := sharedClient(t)
	p := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "headers/a", "v"))
	g := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "headers/a"))
	if p.Header.Revision != g.Kvs[0].ModRevision || p.Header.ClusterId == 0 || p.Header.MemberId == 0 || p.Header.RaftTerm == 0 ||
		g.Header.ClusterId != p.Header.ClusterId || g.Header.Revision < p.Header.Revision {
		t.Errorf("put: %v, get: %v", p.Header, g.Header)
	}
	r := must[*clientv3.TxnResponse](t)(c.Txn(timeoutContext(t)).If(clientv3.Compare(clientv3.CreateRevision("headers/b"), "=", 0)).Then(
		clientv3.OpPut("headers/b", "v"), clientv3.OpGet("headers/b")).Commit())
	got := r.Responses[1].GetResponseRange()
	if got.Header.GetRevision() != r.Header.Revision || got.Kvs[0].CreateRevision != r.Header.Revision {
		t.Errorf("a range within a transaction: %v of %v", got, r.Header)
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
		t.Fatalf("%s: %v: %s", url, err, text)
	}
	return r.StatusCode
}

func TestVersionAndHealth(t *testing.T) {
	_, endpoint := sharedClient(t)
	var version struct{ Etcdserver, Etcdcluster string }
	code := getJSON(t, "http://"+endpoint+"/version", &version)
	if code != 200 || version.Etcdserver != "3.6.0" || version.Etcdcluster != "3.6.0" {
		t.Errorf("version: %d, %+v", code, version)
	}
	var health struct{ Health string }
	if code := getJSON(t, "http://"+endpoint+"/health", &health); code != 200 || health.Health != "true" {
		t.Errorf("health: %d, %+v", code, health)
	}
	for _, probe := range []string{"/livez", "/readyz"} {
		r := must[*http.Response](t)(http.Get("http://" + endpoint + probe))
		_ = r.Body.Close()
		if r.StatusCode != http.StatusOK {
			t.Errorf("%s: %d", probe, r.StatusCode)
		}
	}
}
