package webui

import (
	"context"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/internal/certs"
	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/sessions"
)

// Action is an operator action that the web UI offers for a lock, a session, an election or a job.
type Action string

// The actions.
const (
	AcquireLock Action = "acquire a lock, as a request for a run of a job does"
	BreakLock   Action = "break a lock"
	EndSession  Action = "end a session"
	HandOver    Action = "hand over an election"
	PauseJob    Action = "pause or resume a job"
	SaveBackup  Action = "save a backup"
	WriteKey    Action = "write a key"
)

// Config connects the web UI to its node. All fields except Problems, Jobs, FailedTerms, Denials and SpareMemory are required.
type Config struct {
	// Cluster is the name of the cluster.
	Cluster string
	// Do runs f on the goroutine that owns the state, and waits for it. It returns false if the
	// node or ctx ends first.
	Do func(ctx context.Context, f func()) bool
	// Machine returns the replicated state, and Status the node's view of the cell. Both are called within Do. If part is true,
	// Status omits the details that require permission to observe the whole cluster.
	Machine func() *machine.Machine
	Status  func(part bool) *api.StatusResponse
	// Problems returns the problems that a recent health check of the cells found, without details if part is true. It omits
	// problems that the given node warnings already explain. It is called within Do.
	Problems func(part bool, nodes []*api.Look) []*api.Look
	// Jobs provides the state of the cell's periodic jobs.
	Jobs *jobindex.Index
	// FailedTerms returns the elections whose leaders keep failing. It is called within Do.
	FailedTerms func() failedterms.Report
	// Denials returns the identities that keep being denied. It is called within Do.
	Denials func() []denials.Denial
	// Certificates provides the CAs that the node knows. It may be nil.
	Certificates *certs.ExpiryMonitor
	// SpareMemory returns how many bytes the node can spend on the lists of locks. It is called within Do.
	SpareMemory func() int
	// See authorizes a request for a view. It returns the denial, or nil if the client may see the view.
	See func(r *http.Request, view string) *api.Error
	// MayView reports whether the client may still see a view. It is called before each update, and does not count as a denied
	// request.
	MayView func(r *http.Request, view string) bool
	// Offers reports whether See would allow a view. It does not count as a denied request.
	Offers func(r *http.Request, view string) bool
	// Part returns the names that a client with restricted permissions may see, or nil if the client may see everything.
	Part func(r *http.Request) *Part
	// May reports whether the client may perform an action on the named lock, election, session or job. The web UI hides other
	// actions. The node authorizes the action again when the client requests it.
	May func(r *http.Request, a Action, name string) bool
	// Identity returns the client's identity, or "" if authentication is disabled.
	Identity func(r *http.Request) string
	// Context ends with the node.
	Context context.Context
}

const (
	// maxTabs is how many tabs a node serves at once.
	maxTabs = 100
	// idleCatalogTTL is how long a node keeps its catalog after the last tab has closed, because a reload or a change of view
	// opens a new stream.
	idleCatalogTTL = 30 * time.Second
)

// UI is the web UI of one cell on one node.
type UI struct {
	cfg          Config
	tabs         atomic.Int64
	warningCalls atomic.Int64  // calls of Warnings in progress
	loopSlot     chan struct{} // has an element while a tab has work on the event loop

	// The cell's event loop owns the following fields.
	catalog        *catalog // nil if it has had no users for idleCatalogTTL
	listRefs       map[listRef]int
	cachedWarnings *warningCache
}

// New returns the web UI of a cell.
func New(cfg Config) *UI {
	return &UI{cfg: cfg, loopSlot: make(chan struct{}, 1), listRefs: map[listRef]int{}}
}

// Register adds the web UI's routes to mux.
func (p *UI) Register(mux *http.ServeMux) {
	mux.Handle("GET /{$}", assetHandler)
	mux.Handle("GET /page/", assetHandler)
	mux.HandleFunc("POST /page/stream", p.serveStream)
	if p.cfg.Jobs != nil {
		mux.HandleFunc("POST /page/pause-plan", p.servePausePlan)
	}
}

// Restored must be called within Do after a snapshot has replaced the state machine's state.
func (p *UI) Restored() { p.catalog, p.cachedWarnings = nil, nil }

// ensureCatalog returns the catalog, and creates it if necessary.
func (p *UI) ensureCatalog() *catalog {
	if p.catalog == nil {
		spareBytes := math.MaxInt
		if p.cfg.SpareMemory != nil {
			spareBytes = p.cfg.SpareMemory()
		}
		p.catalog = newCatalog(p.cfg.Machine(), spareBytes)
	}
	return p.catalog
}

// tab is the server's state for one browser tab's stream.
type tab struct {
	request              Request
	identity             string   // the viewer's identity
	sessionsHidden       bool     // the viewer may not see any session
	hiddenViews          []string // the views that the viewer may not open
	lists                []listRef
	mayPerform           func(a Action, name string) bool
	maySeeSession        func(sessions.ID) bool // also permits seeing the session's owner
	permissionsUnchanged func() bool            // reports whether the viewer's permissions are the same as when the stream opened
	clientState          clientState

	cachedWarnings     *warningCache // used only if the viewer's permissions are restricted
	jobs               jobsState
	recentLocks        *table // free locks that were held recently
	recentLocksUpdated time.Time
}

// retainLists increments the reference counts of lists. releaseLists decrements them, and drops unused search results.
func (p *UI) retainLists(lists []listRef) {
	for _, u := range lists {
		p.listRefs[u]++
	}
}

func (p *UI) releaseLists(lists []listRef) {
	for _, u := range lists {
		p.listRefs[u]--
		if p.listRefs[u] > 0 {
			continue
		}
		delete(p.listRefs, u)
		if p.catalog != nil && u.isTemporary() {
			p.catalog.collectionOf(u.kind).Drop(u.key)
		}
	}
	if p.catalogUsers() <= 1 {
		time.AfterFunc(idleCatalogTTL, func() { p.cfg.Do(p.cfg.Context, p.closeIdleCatalog) })
	}
}

// catalogUsers returns the number of open tabs and running calls of [UI.Warnings].
func (p *UI) catalogUsers() int64 { return p.tabs.Load() + p.warningCalls.Load() }

// closeIdleCatalog frees the catalog if it has no users.
func (p *UI) closeIdleCatalog() {
	if p.catalogUsers() == 0 && p.catalog != nil {
		p.catalog.close()
		p.catalog, p.cachedWarnings = nil, nil
	}
}
