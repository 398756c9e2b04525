package webui

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

func TestPausePlanNamesReasonOfRejection(t *testing.T) {
	s := newPageHarness(t)
	clock := func() (int64, int64) { return time.Now().UnixMilli(), 0 }
	s.cfg.Jobs = jobindex.New(jobindex.Config{Do: s.cfg.Do, Machine: s.cfg.Machine, Clock: clock})
	const fields = `"every_ms":60000,"runs":[{"exit":0}]}`
	paused := jobrecord.Record{EveryMillis: 60000, Runs: []jobrecord.Run{{Exit: new(0)}}}
	jobrecord.StartPause(&paused, time.Now(), 0, "ann", "migration")
	held, err := paused.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"a": `{"version":2,` + fields, "odd": "42", "held": string(held)} {
		s.applyOps(&machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "once/" + name, Value: []byte(value)}}}}})
	}
	s.hidden.Store(KeyViewPrefix + "once/secret")
	for body, want := range map[string]string{
		`{"name":"a","for":1000}`:                   "modRevision",
		`{"name":"a","for":-1}`:                     "between 1 second and 366 days",
		`{"name":"a","resume":true}`:                "not paused",
		`{"name":"held"}`:                           "paused meanwhile by ann: migration",
		`{"name":"held","resume":true,"pause":"1"}`: "paused meanwhile by ann: migration",
		`{"name":"gone"}`:                           "no longer exists",
		`{"name":"odd"}`:                            "not a job record",
		`{"name":"secret"}`:                         "PERMISSION_DENIED",
		`{"name":"a","reason":"` + strings.Repeat("x", 257) + `"}`: "at most 256",
	} {
		w := httptest.NewRecorder()
		s.servePausePlan(w, httptest.NewRequest(http.MethodPost, "/page/pause-plan", strings.NewReader(body)))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("the response to %.40s is %s, want %q in it", body, w.Body, want)
		}
	}
}
