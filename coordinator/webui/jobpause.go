package webui

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// pauseRequest asks for the record that pauses or resumes a job.
type pauseRequest struct {
	Name      string `json:"name"`
	Resume    bool   `json:"resume"`
	ForMillis int64  `json:"for"` // 0 for a pause without an end
	Reason    string `json:"reason"`
	PauseID   string `json:"pause"` // the pause that the user has chosen to end; see pauseID
}

// pausePlan is the new value of a job's key. The value may be written only while the key has ModRevision.
type pausePlan struct {
	Key         []byte `json:"key"`
	Value       []byte `json:"value"`
	ModRevision jsonID `json:"modRevision"`
	PauseID     string `json:"pause"` // the pause that the value starts; empty if the value ends a pause
}

// pauseID identifies a job's active pause, or returns "". A pause that replaces another keeps its start, so the ID covers all fields.
func pauseID(r *jobrecord.Record, now time.Time) string {
	if !r.Paused(now) {
		return ""
	}
	p, text := r.Pause, r.Pause.User+"\n"+r.Pause.Reason
	text = text[:min(len(text), maxTextBytes)] // A job's summary has at least this much.
	return fmt.Sprintf("%d-%d-%x", p.From.UnixMilli(), p.Until.UnixMilli(), crc32.ChecksumIEEE([]byte(text)))
}

// servePausePlan responds with a pausePlan, and changes nothing. The browser writes the record with the transaction that the CLI uses, so
// the same permissions, quotas and audit apply.
func (p *UI) servePausePlan(w http.ResponseWriter, r *http.Request) {
	respond := func(status int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // A failure means that the client is gone.
	}
	reject := func(status int, code api.Code, message string) {
		respond(status, map[string]string{"code": code.String(), "message": message})
	}
	var q pauseRequest
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&q)
	if err := cmp.Or(err, q.check()); err != nil {
		reject(http.StatusBadRequest, api.Code_INVALID_ARGUMENT, err.Error())
		return
	}
	key := jobrecord.KeyPrefix + q.Name
	if e := p.cfg.See(r, KeyViewPrefix+key); e != nil {
		reject(http.StatusForbidden, e.GetCode(), e.GetMessage())
		return
	}
	stored, err := p.cfg.Jobs.ReadRecord(r.Context(), q.Name)
	var value []byte
	if err == nil {
		value, err = q.apply(&stored, cmp.Or(p.cfg.Identity(r), "the web UI"))
	}
	switch {
	case errors.Is(err, jobindex.ErrBusy):
		reject(http.StatusServiceUnavailable, api.Code_UNAVAILABLE, err.Error())
	case err != nil:
		reject(http.StatusBadRequest, api.Code_INVALID_ARGUMENT, err.Error())
	default:
		respond(http.StatusOK, pausePlan{[]byte(key), value, jsonID(stored.ModRevision), pauseID(&stored.Record, stored.Now)})
	}
}

func (q *pauseRequest) check() error {
	switch {
	case q.ForMillis != 0 && (q.ForMillis < jobrecord.MinEvery.Milliseconds() || q.ForMillis > jobrecord.MaxEvery.Milliseconds()):
		return fmt.Errorf("the pause lasts %d ms: must be between 1 second and 366 days", q.ForMillis)
	case len(q.Reason) > bounds.Reason:
		return fmt.Errorf("the reason is %d bytes long: must be at most %d", len(q.Reason), bounds.Reason)
	}
	return bounds.CheckName(q.Name)
}

// apply makes the requested change, and returns the encoded record. It never ends or replaces a pause that the user has not seen.
func (q *pauseRequest) apply(s *jobindex.StoredRecord, user string) ([]byte, error) {
	switch {
	case !jobrecord.IsJob(&s.Record):
		return nil, errors.New("the job no longer exists")
	case q.Resume && !s.Paused(s.Now):
		return nil, errors.New("the job is not paused")
	case s.Paused(s.Now) && (!q.Resume || q.PauseID != pauseID(&s.Record, s.Now)):
		return nil, errors.New(strings.TrimSuffix("the job has been paused meanwhile by "+s.Pause.User+": "+s.Pause.Reason, ": "))
	case q.Resume:
		jobrecord.EndPause(&s.Record, s.Now, s.Running)
	default:
		jobrecord.StartPause(&s.Record, s.Now, time.Duration(q.ForMillis)*time.Millisecond, user, q.Reason)
	}
	return s.Encode()
}
