package kubernetes

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	group        = "conch.example"
	widgets      = "/apis/" + group + "/v1/namespaces/%s/widgets"
	writers      = 16
	payloadBytes = 2000 // The size of an object.
	objectCount  = 5000
	pageSize     = 500
	objectGroups = 10 // The objects are divided into this many groups, and one group is deleted.
)

var definition sync.Once

// createNamespace creates a namespace and, on the first call, the custom resource Widget. It returns the path of the namespace's
// widgets.
func (s *controlPlane) createNamespace(t *testing.T, name string) (path string) {
	t.Helper()
	definition.Do(func() {
		anything := map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true}
		s.cached.mustCall(t, http.MethodPost, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", nil, object{
			APIVersion: "apiextensions.k8s.io/v1", Kind: "CustomResourceDefinition", Metadata: metadata{Name: "widgets." + group},
			Spec: map[string]any{
				"group": group, "scope": "Namespaced",
				"names": map[string]string{"plural": "widgets", "singular": "widget", "kind": "Widget"},
				"versions": []any{
					map[string]any{"name": "v1", "served": true, "storage": true, "schema": map[string]any{"openAPIV3Schema": anything}},
				},
			},
		}, nil)
	})
	s.cached.mustCall(t, http.MethodPost, "/api/v1/namespaces", nil, object{Metadata: metadata{Name: name}}, nil)
	path = fmt.Sprintf(widgets, name)
	for _, api := range []*apiServer{s.cached, s.uncached} {
		poll.Eventually(t, "the API server to serve widgets", func() bool {
			return api.callJSON(timeoutContext(t), http.MethodGet, path, nil, nil, nil) == nil
		})
	}
	return path
}

func newWidget(name string, spec map[string]any) object {
	return object{APIVersion: group + "/v1", Kind: "Widget", Metadata: metadata{Name: name}, Spec: spec}
}

// forEachParallel calls f for each number below n, from several goroutines.
func forEachParallel(t *testing.T, n int, f func(i int) error) {
	t.Helper()
	numbers := make(chan int)
	var all sync.WaitGroup
	errs := make([]error, writers)
	for w := range writers {
		all.Go(func() {
			for i := range numbers {
				if errs[w] == nil { // After an error, the goroutine only drains the channel.
					errs[w] = f(i)
				}
			}
		})
	}
	for i := range n {
		numbers <- i
	}
	close(numbers)
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// TestLargeListPagesShareARevisionAndSelectorDeletesSubset lists many objects in pages that all have the same revision, and deletes some
// objects by a selector.
func TestLargeListPagesShareARevisionAndSelectorDeletesSubset(t *testing.T) {
	tier.Require(t, tier.Compat, "stores thousands of objects")
	s := sharedControlPlane(t)
	path := s.createNamespace(t, "many")
	filler := strings.Repeat("x", payloadBytes)
	forEachParallel(t, objectCount, func(i int) error {
		w := newWidget(fmt.Sprintf("w%05d", i), map[string]any{"filler": filler})
		w.Metadata.Labels = map[string]string{"part": strconv.Itoa(i % objectGroups)}
		return s.cached.callJSON(t.Context(), http.MethodPost, path, nil, w, nil)
	})
	for name, api := range map[string]*apiServer{"cached": s.cached, "plain": s.uncached} {
		poll.Eventually(t, "a list that ends before its revision is compacted", func() bool { return checkPagination(t, api, path, name) })
	}
	s.cached.mustCall(t, http.MethodDelete, path, url.Values{"labelSelector": {"part=0"}}, nil, nil)
	for _, api := range []*apiServer{s.cached, s.uncached} {
		var l objectList
		api.mustCall(t, http.MethodGet, path, url.Values{"labelSelector": {"part"}}, nil, &l)
		if len(l.Items) != objectCount-objectCount/objectGroups {
			t.Errorf("%d objects remain after the deletion by selector, want %d", len(l.Items), objectCount-objectCount/objectGroups)
		}
	}
}

// checkPagination lists the objects of TestLargeListPagesShareARevisionAndSelectorDeletesSubset in pages, and adds an object after each
// page. The added objects must not appear in any page. It returns false if the servers compact the list's revision too early.
func checkPagination(t *testing.T, api *apiServer, path, name string) bool {
	t.Helper()
	at, old := "", 0
	for q := (url.Values{"limit": {strconv.Itoa(pageSize)}}); ; {
		var l objectList
		err := api.callJSON(timeoutContext(t), http.MethodGet, path, q, nil, &l)
		if statusCode(err) == http.StatusGone {
			return false
		}
		if err != nil {
			t.Fatal(err)
		}
		if at == "" {
			at = l.Metadata.ResourceVersion
		}
		if l.Metadata.ResourceVersion != at {
			t.Errorf("%s: a page has revision %s, want %s as the first page has", name, l.Metadata.ResourceVersion, at)
		}
		for _, o := range l.Items {
			if o.Metadata.Labels["part"] != "" {
				old++
			}
			if o.Metadata.Annotations["after"] == at {
				t.Errorf("%s: the list at revision %s includes %s, which was written later; want only older objects",
					name, at, o.Metadata.Name)
			}
		}
		if l.Metadata.Continue == "" {
			break
		}
		w := newWidget("x"+strings.ToLower(rand.Text()), nil)
		w.Metadata.Annotations = map[string]string{"after": at}
		api.mustCall(t, http.MethodPost, path, nil, w, nil)
		q.Set("continue", l.Metadata.Continue)
	}
	if old != objectCount {
		t.Errorf("%s: the list in pages of %d returned %d of the original objects, want %d", name, pageSize, old, objectCount)
	}
	return true
}

// TestConflictingUpdatesLoseNoChange has many writers change one object, through both API servers. No change may be lost, and a watch
// must report each change once, in order.
func TestConflictingUpdatesLoseNoChange(t *testing.T) {
	s := sharedControlPlane(t)
	path := s.createNamespace(t, "conflicts")
	var made object
	s.cached.mustCall(t, http.MethodPost, path, nil, newWidget("counter", map[string]any{"count": 0}), &made)
	ctx := timeoutContext(t)
	const changes = 300
	told := map[string]<-chan event{}
	for name, api := range map[string]*apiServer{"cached": s.cached, "plain": s.uncached} {
		told[name] = api.startWatch(t, path, url.Values{"resourceVersion": {made.Metadata.ResourceVersion}})
	}
	var mu sync.Mutex
	refusals := 0
	forEachParallel(t, changes, func(i int) error {
		api := []*apiServer{s.cached, s.uncached}[i%2]
		for {
			var o object
			if err := api.callJSON(ctx, http.MethodGet, path+"/counter", nil, nil, &o); err != nil {
				return err
			}
			o.Spec["count"] = o.Spec["count"].(float64) + 1
			err := api.callJSON(ctx, http.MethodPut, path+"/counter", nil, o, nil)
			if statusCode(err) != http.StatusConflict {
				return err
			}
			mu.Lock()
			refusals++
			mu.Unlock()
		}
	})
	if refusals == 0 {
		t.Error("no update was rejected with a conflict, want at least one")
	}
	for name, events := range told {
		for want := 1; want <= changes; want++ {
			e, ok := nextEvent(t, events)
			if !ok {
				t.Fatalf("%s: the watch ended before event %d of %d", name, want, changes)
			}
			if e.Type != "MODIFIED" || e.Object.Spec["count"] != float64(want) {
				t.Fatalf("%s: event %d is %+v, want MODIFIED with the count %d", name, want, e, want)
			}
		}
	}
}

// TestCachedListIncludesWritesMadeThroughOtherAPIServer checks that a list that an API server serves from its cache includes the writes of
// another API server. The server relies on the progress notifications of its watches for that.
func TestCachedListIncludesWritesMadeThroughOtherAPIServer(t *testing.T) {
	s := sharedControlPlane(t)
	path := s.createNamespace(t, "reads")
	for i := range 20 {
		s.uncached.mustCall(t, http.MethodPost, path, nil, newWidget(fmt.Sprint("w", i), nil), nil)
		var l objectList
		s.cached.mustCall(t, http.MethodGet, path, nil, nil, &l)
		if len(l.Items) != i+1 {
			t.Fatalf("the cached list has %d objects right after the write, want %d", len(l.Items), i+1)
		}
	}
}

// TestWatchDeliversBookmarksAndInitialEvents checks that an idle watch receives bookmarks, and that a watch can start with all existing
// objects.
func TestWatchDeliversBookmarksAndInitialEvents(t *testing.T) {
	s := sharedControlPlane(t)
	path := s.createNamespace(t, "bookmarks")
	var made, later object
	s.cached.mustCall(t, http.MethodPost, path, nil, newWidget("w", nil), &made)
	s.cached.mustCall(t, http.MethodPost, "/api/v1/namespaces/bookmarks/configmaps", nil,
		object{Metadata: metadata{Name: "elsewhere"}}, &later)
	// An API server sends a bookmark before the watch times out.
	quiet := s.cached.startWatch(t, path, url.Values{
		"resourceVersion":     {made.Metadata.ResourceVersion},
		"allowWatchBookmarks": {"true"},
		"timeoutSeconds":      {"12"},
	})
	if e, ok := nextEvent(t, quiet); !ok {
		t.Error("the idle watch ended without an event, want a bookmark")
	} else if e.Type != "BOOKMARK" || revisionOf(t, e.Object) < revisionOf(t, later) {
		t.Errorf("the idle watch delivered %+v, want a bookmark at revision %s or later", e, later.Metadata.ResourceVersion)
	}
	all := s.cached.startWatch(t, path, url.Values{
		"sendInitialEvents":    {"true"},
		"resourceVersionMatch": {"NotOlderThan"},
		"allowWatchBookmarks":  {"true"},
	})
	if e, _ := nextEvent(t, all); e.Type != "ADDED" || e.Object.Metadata.Name != "w" {
		t.Errorf("the first event is %+v, want ADDED for the object w", e)
	}
	if e, _ := nextEvent(t, all); e.Type != "BOOKMARK" || e.Object.Metadata.Annotations["k8s.io/initial-events-end"] != "true" {
		t.Errorf("the second event is %+v, want a BOOKMARK with the annotation k8s.io/initial-events-end=true", e)
	}
}

func revisionOf(t *testing.T, o object) int {
	t.Helper()
	n, err := strconv.Atoi(o.Metadata.ResourceVersion)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestCompactionExpiresOldListTokenAndWatchRevision has the API servers compact the storage every few seconds. After a compaction, a
// paginated list must continue with a new token, and a watch from an earlier revision must be rejected as too old.
func TestCompactionExpiresOldListTokenAndWatchRevision(t *testing.T) {
	s := sharedControlPlane(t)
	path := s.createNamespace(t, "compaction")
	for i := range 4 {
		s.uncached.mustCall(t, http.MethodPost, path, nil, newWidget(fmt.Sprint("w", i), nil), nil)
	}
	var first objectList
	s.uncached.mustCall(t, http.MethodGet, path, url.Values{"limit": {"2"}}, nil, &first)
	rest := url.Values{"limit": {"2"}, "continue": {first.Metadata.Continue}}
	var old *statusError
	poll.Eventually(t, "the compaction of the first page's revision", func() bool {
		return errors.As(s.uncached.callJSON(timeoutContext(t), http.MethodGet, path, rest, nil, nil), &old)
	})
	var renewed objectList
	if err := json.Unmarshal([]byte(old.text), &renewed); old.code != http.StatusGone || err != nil {
		t.Fatalf("the request for the second page failed with %v, and decoding its body returned the error %v; want status %d and valid JSON",
			old, err, http.StatusGone)
	}
	rest.Set("continue", renewed.Metadata.Continue)
	var second objectList
	s.uncached.mustCall(t, http.MethodGet, path, rest, nil, &second)
	if len(second.Items) != 2 || second.Items[0].Metadata.Name != "w2" {
		t.Errorf("the second page with the new token is %+v, want 2 objects, starting with w2", second.Items)
	}
	poll.Eventually(t, "the rejection of a watch from the compacted revision", func() bool {
		old := s.uncached.startWatch(t, path, url.Values{"resourceVersion": {first.Metadata.ResourceVersion}, "timeoutSeconds": {"1"}})
		e, told := nextEvent(t, old)
		return told && e.Type == "ERROR" && e.Object.Code == http.StatusGone
	})
}

// TestObjectOfMaximumSizeIsStoredIntact stores an object of the largest size that Kubernetes allows.
func TestObjectOfMaximumSizeIsStoredIntact(t *testing.T) {
	s := sharedControlPlane(t)
	const path = "/api/v1/namespaces/default/configmaps"
	text := strings.Repeat("x", 1<<20)
	s.cached.mustCall(t, http.MethodPost, path, nil, object{Metadata: metadata{Name: "large"}, Data: map[string]string{"text": text}}, nil)
	var back object
	s.uncached.mustCall(t, http.MethodGet, path+"/large", nil, nil, &back)
	if back.Data["text"] != text {
		t.Errorf("the ConfigMap's value that was read (%d bytes) differs from the written value (%d bytes), want them equal",
			len(back.Data["text"]), len(text))
	}
}

// TestKubernetesEventIsDeletedAfterItsTTL checks that a Kubernetes Event, which is stored with a lease, is deleted when the lease expires.
func TestKubernetesEventIsDeletedAfterItsTTL(t *testing.T) {
	s := sharedControlPlane(t)
	const path = "/api/v1/namespaces/default/events"
	s.cached.mustCall(t, http.MethodPost, path, nil, object{
		Metadata: metadata{Name: "short"}, InvolvedObject: map[string]string{"namespace": "default"},
	}, nil)
	s.uncached.mustCall(t, http.MethodGet, path+"/short", nil, nil, nil)
	poll.Eventually(t, "the Event to expire", func() bool {
		return statusCode(s.uncached.callJSON(timeoutContext(t), http.MethodGet, path+"/short", nil, nil, nil)) == http.StatusNotFound
	})
}
