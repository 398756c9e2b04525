package webui

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// Request describes what a browser tab has on its screen.
type Request struct {
	View    string `json:"view"`    // a key of defaultOrders
	Name    string `json:"name"`    // the lock, election, session or host that a detail view shows
	Order   string `json:"order"`   // a key of ordersByName; empty selects the view's default order
	Reverse bool   `json:"reverse"` // reverse the order
	Search  string `json:"search"`  // words that must all occur in a name or its labels
	First   int    `json:"first"`   // index of the first row
	Rows    int    `json:"rows"`    // number of rows; 0 means 100

	KeyBase64 string `json:"key"`           // the key that the key view shows
	Before    uint64 `json:"before,string"` // the key view lists the versions below this revision; 0 means the newest versions

	JobState string `json:"state"` // the list of jobs shows only the jobs in this state; empty means all jobs

	visiblePart *Part       // nil if the viewer may see everything
	history     *keyHistory // nil except in the key view; its scan runs on the event loop
}

// Views whose permissions differ from the permissions for locks, as [Config.See] and [Config.MayView] receive them.
const (
	KeysView      = "keys"  // the key browser, which needs permission to read any key
	AuditView     = "audit" // the audit log
	KeyViewPrefix = "key:"  // the value and history of one key; the key follows the prefix
)

// Limits of a request.
const (
	maxRows         = 200
	maxSearchBytes  = 1 << 10 // the search field takes 200 characters of any script
	maxHostBytes    = 256
	maxRequestBytes = 8 << 10
)

// defaultOrders lists the views, each with its default order.
var defaultOrders = map[string]Order{
	"overview": ByWaiting, "locks": ByWaiting, "lock": ByName, "elections": ByName,
	"sessions": ByUrgent, "cluster": ByName, "election": ByName, "session": ByName, "host": ByName,
	KeysView: ByName, "key": ByName, AuditView: ByName, jobsView: ByName,
}

var ordersByName = map[string]Order{
	"name": ByName, "host": ByHost, "since": BySince, "waiting": ByWaiting,
	"first": ByFirst, "urgent": ByUrgent, "shard": byShard,
}

func readRequest(r io.Reader) (q Request, err error) {
	in := json.NewDecoder(io.LimitReader(r, maxRequestBytes))
	in.DisallowUnknownFields()
	if err := in.Decode(&q); err != nil {
		return q, fmt.Errorf("invalid JSON in the request body: %w", err)
	}
	if q.Rows == 0 {
		q.Rows = 100
	}
	_, knownView := defaultOrders[q.View]
	_, knownOrder := ordersByName[q.Order]
	switch {
	case !knownView:
		return q, fmt.Errorf("unknown view %.20q: must be overview, locks, lock, elections, election, sessions, session, host, cluster, jobs, keys, key or audit",
			q.View)
	case q.Order != "" && !knownOrder:
		return q, fmt.Errorf("unknown order %.20q: must be name, host, since, waiting, first, urgent or shard", q.Order)
	case q.JobState != "" && !slices.Contains(jobFilterNames[:], q.JobState):
		return q, fmt.Errorf("unknown state %.20q: must be one of %s", q.JobState, strings.Join(jobFilterNames[:], ", "))
	case q.Rows < 1 || q.Rows > maxRows:
		return q, fmt.Errorf("invalid number of rows %d: must be between 1 and %d", q.Rows, maxRows)
	case q.First < 0:
		return q, fmt.Errorf("invalid index of the first row %d: must not be negative", q.First)
	case len(q.Search) > maxSearchBytes:
		return q, fmt.Errorf("search is %d bytes long: must be at most %d", len(q.Search), maxSearchBytes)
	case q.View == "session" && q.session() == 0:
		return q, fmt.Errorf("invalid session ID %.30q: must be a positive integer", q.Name)
	case q.View == "host" && (q.Name == "" || len(q.Name) > maxHostBytes):
		return q, fmt.Errorf("host name is %d bytes long: must be between 1 and %d", len(q.Name), maxHostBytes)
	case q.View == "key":
		key, err := base64.StdEncoding.DecodeString(q.KeyBase64)
		if err != nil || len(key) == 0 || len(key) > store.MaxKey {
			return q, fmt.Errorf("invalid key: must be 1 to %d bytes, encoded in base64", store.MaxKey)
		}
		q.history = &keyHistory{key: string(key), beforeRevision: q.Before}
	case q.View == "lock" || q.View == "election":
		if err := locks.Name(q.Name).Check(); err != nil {
			return q, fmt.Errorf("name: %w", err)
		}
	}
	return q, nil
}

// authorizedView returns the view whose permissions the request needs.
func (q *Request) authorizedView() string {
	switch q.View {
	case "session":
		return "sessions"
	case "key":
		return KeyViewPrefix + q.history.key
	}
	return q.View
}

// key returns the order and the search of the request's main list.
func (q *Request) key() Key {
	order := defaultOrders[q.View]
	if q.Order != "" {
		order = ordersByName[q.Order]
	}
	return Key{Order: order, Search: q.search()}
}

// search returns the search words in a canonical form: lower case, separated by single spaces.
func (q *Request) search() string {
	return strings.Join(strings.Fields(strings.ToLower(q.Search)), " ")
}
