package cli

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/cmd/conch/run/runtest"
	"github.com/conch-lock/conch/internal/testing/surroundings"
	"github.com/conch-lock/conch/sdk"
)

// The test binary is also conch, and the guard of the commands that it runs.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == child.GuardArg {
		os.Exit(child.Guard(os.Args[2:]))
	}
	if os.Getenv("PLAY_CONCH") != "" {
		os.Exit(New().Run(os.Args[1:]))
	}
	surroundings.Usual()
	os.Setenv("GORACE", "atexit_sleep_ms=0") // the race detector delays every exit by a second
	os.Exit(m.Run())
}

type (
	session = run.Session
	held    = run.Held
	leading = run.Leading
)

// noon is when the tests take place.
var noon = runtest.Noon

// fakeCell is a cell with set answers. Methods that are not set here panic:
// no command should have called them.
type fakeCell struct {
	//lint:ignore U1000 what is not set panics through it
	cell
	err error // of everything

	locks     []sdk.LockInfo
	usualHold map[string]int64 // milliseconds, by lock
	history   sdk.History
	check     sdk.TokenCheck
	sessions  []sdk.SessionInfo
	status    sdk.Status
	hashes    sdk.Hashes
	keys      sdk.RangeResult
	txn       sdk.TxnResult
	batches   []sdk.Batch
	session   *fakeSession
	open      func(context.Context) (session, error) // instead of session

	elections []sdk.ElectionInfo
	leaders   sdk.LeaderHistory
	changes   []sdk.LeaderChange

	identity    sdk.Identity
	roles       []sdk.Role
	grants      []sdk.RoleGrant
	identities  []sdk.IdentityRecord
	passwords   []string
	issuers     []sdk.Issuer
	credentials []sdk.Credential
	revocations []sdk.Revocation
	quotas      []sdk.Quota
	refused     sdk.RefusalReport
	events      []sdk.AuditEvent
	picked      sdk.AuditQuery

	mu    sync.Mutex
	calls []string
}

func (f *fakeCell) called(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, what)
}

func (f *fakeCell) LockPages(_ context.Context, prefix string) iter.Seq2[[]sdk.LockInfo, error] {
	f.called("locks " + prefix)
	return pagesOf(f.locks, f.err)
}

// pagesOf yields one entry at a time, and then the error.
func pagesOf[T any](list []T, err error) iter.Seq2[[]T, error] {
	return func(yield func([]T, error) bool) {
		for i := range list {
			if !yield(list[i:i+1], nil) {
				return
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

func (f *fakeCell) WhoAmI(context.Context) (sdk.Identity, error)    { return f.identity, f.err }
func (f *fakeCell) Roles(context.Context) ([]sdk.Role, error)       { return f.roles, f.err }
func (f *fakeCell) Grants(context.Context) ([]sdk.RoleGrant, error) { return f.grants, f.err }
func (f *fakeCell) Identities(context.Context) ([]sdk.IdentityRecord, error) {
	return f.identities, f.err
}
func (f *fakeCell) Credentials(context.Context) ([]sdk.Credential, error) {
	return f.credentials, f.err
}
func (f *fakeCell) Passwords(context.Context) ([]string, error) { return f.passwords, f.err }
func (f *fakeCell) Quotas(context.Context) ([]sdk.Quota, error) { return f.quotas, f.err }
func (f *fakeCell) Audit(_ context.Context, q sdk.AuditQuery) iter.Seq2[[]sdk.AuditEvent, error] {
	f.picked = q
	return func(yield func([]sdk.AuditEvent, error) bool) { yield(f.events, f.err) }
}

func (f *fakeCell) Issuers(context.Context) ([]sdk.Issuer, error) { return f.issuers, f.err }
func (f *fakeCell) Revocations(context.Context) ([]sdk.Revocation, error) {
	return f.revocations, f.err
}
func (f *fakeCell) Refused(context.Context) (sdk.RefusalReport, error) { return f.refused, f.err }
func (f *fakeCell) ChangeRights(_ context.Context, l ...sdk.RightsChange) error {
	f.called(fmt.Sprintf("change %d rights", len(l)))
	return f.err
}

func (f *fakeCell) ShowLock(_ context.Context, name string) (sdk.LockInfo, error) {
	for _, l := range f.locks {
		if l.Name == name {
			l.UsualHoldMillis = f.usualHold[name]
			return l, f.err
		}
	}
	return sdk.LockInfo{}, &sdk.Error{Op: "show lock", Name: name, Code: sdk.CodeLockNotFound, Message: "nobody holds or awaits it", Definite: true}
}
func (f *fakeCell) LockHistory(context.Context, string, int) (sdk.History, error) {
	return f.history, f.err
}
func (f *fakeCell) BreakLock(_ context.Context, name string, token sdk.Token, reason string) error {
	f.called("break " + name + " " + token.String() + " " + reason)
	return f.err
}
func (f *fakeCell) CheckToken(context.Context, string, sdk.Token) (sdk.TokenCheck, error) {
	return f.check, f.err
}
func (f *fakeCell) ElectionPages(_ context.Context, prefix string) iter.Seq2[[]sdk.ElectionInfo, error] {
	f.called("elections " + prefix)
	return pagesOf(f.elections, f.err)
}
func (f *fakeCell) ShowElection(_ context.Context, name string) (sdk.ElectionInfo, error) {
	for _, e := range f.elections {
		if e.Name == name {
			return e, f.err
		}
	}
	return sdk.ElectionInfo{}, &sdk.Error{Op: "show election", Name: name, Code: sdk.CodeNotFound, Message: "no such election", Definite: true}
}
func (f *fakeCell) ElectionHistory(context.Context, string, int) (sdk.LeaderHistory, error) {
	return f.leaders, f.err
}
func (f *fakeCell) Observe(context.Context, string, ...sdk.ObserveOption) iter.Seq2[sdk.LeaderChange, error] {
	return func(yield func(sdk.LeaderChange, error) bool) {
		for _, c := range f.changes {
			if !yield(c, nil) {
				return
			}
		}
		if f.err != nil {
			yield(sdk.LeaderChange{}, f.err)
		}
	}
}
func (f *fakeCell) ObservePrefix(ctx context.Context, prefix string, opts ...sdk.ObserveOption) iter.Seq2[sdk.LeaderChange, error] {
	return f.Observe(ctx, prefix, opts...)
}
func (f *fakeCell) ProclaimAs(_ context.Context, name string, token sdk.Token, value []byte) error {
	f.called("proclaim " + name + " " + token.String() + " " + string(value))
	return f.err
}
func (f *fakeCell) ResignElection(_ context.Context, name string, token sdk.Token, reason string) error {
	f.called("resign " + name + " " + token.String() + " " + reason)
	return f.err
}
func (f *fakeCell) ResignAs(_ context.Context, name string, session sdk.SessionID, token sdk.Token, reason string) error {
	f.called("resign as " + session.String() + " " + name + " " + token.String() + " " + reason)
	return f.err
}
func (f *fakeCell) TransferElection(_ context.Context, name string, token sdk.Token, to sdk.SessionID, reason string) (sdk.Token, error) {
	f.called("transfer " + name + " " + token.String() + " to " + to.String() + " " + reason)
	return 92, f.err
}
func (f *fakeCell) SessionPagesOf(ctx context.Context, owner string) iter.Seq2[[]sdk.SessionInfo, error] {
	return f.SessionPages(ctx)
}
func (f *fakeCell) SessionPages(context.Context) iter.Seq2[[]sdk.SessionInfo, error] {
	return pagesOf(f.sessions, f.err)
}
func (f *fakeCell) ShowSession(context.Context, sdk.SessionID) (sdk.SessionInfo, error) {
	return f.sessions[0], f.err
}
func (f *fakeCell) EndSession(_ context.Context, id sdk.SessionID, reason string) error {
	f.called("end " + id.String() + " " + reason)
	return f.err
}
func (f *fakeCell) Status(context.Context) (sdk.Status, error)  { return f.status, f.err }
func (f *fakeCell) Inspect(context.Context) (sdk.Status, error) { return f.status, f.err }
func (f *fakeCell) Configure(_ context.Context, s sdk.Settings) (sdk.Settings, error) {
	return s, f.err
}
func (f *fakeCell) Hash(context.Context) (sdk.Hashes, error) { return f.hashes, f.err }
func (f *fakeCell) TransferLeader(_ context.Context, node string) (string, error) {
	return node, f.err
}
func (f *fakeCell) AddMember(_ context.Context, name, peer string, opts ...sdk.MemberOption) (sdk.Member, error) {
	return f.member("add", name, peer, opts)
}
func (f *fakeCell) ReplaceMember(_ context.Context, name, peer string, opts ...sdk.MemberOption) (sdk.Member, error) {
	return f.member("replace", name, peer, opts)
}
func (f *fakeCell) RemoveMember(_ context.Context, name string, opts ...sdk.MemberOption) (sdk.Member, error) {
	return f.member("remove", name, "", opts)
}
func (f *fakeCell) PromoteMember(_ context.Context, name string, opts ...sdk.MemberOption) (sdk.Member, error) {
	return f.member("promote", name, "", opts)
}
func (f *fakeCell) member(what, name, peer string, opts []sdk.MemberOption) (sdk.Member, error) {
	var q api.ChangeMemberRequest
	for _, o := range opts {
		o(&q)
	}
	f.called(fmt.Sprintf("%s %s at %q learner %v force %v", what, name, peer, q.GetLearner(), q.GetForce()))
	return sdk.Member{Name: name, ID: "00000000000000ab", Peer: peer}, f.err
}
func (f *fakeCell) Range(context.Context, sdk.KeyRange, ...sdk.RangeOption) (sdk.RangeResult, error) {
	return f.keys, f.err
}
func (f *fakeCell) RangePages(context.Context, sdk.KeyRange, ...sdk.RangeOption) iter.Seq2[sdk.RangeResult, error] {
	return func(yield func(sdk.RangeResult, error) bool) { yield(f.keys, f.err) }
}
func (f *fakeCell) Txn(context.Context, sdk.Txn) (sdk.TxnResult, error) { return f.txn, f.err }
func (f *fakeCell) Compact(context.Context, uint64) error               { return f.err }
func (f *fakeCell) Watch(context.Context, sdk.KeyRange, ...sdk.WatchOption) iter.Seq2[sdk.Batch, error] {
	return func(yield func(sdk.Batch, error) bool) {
		for _, b := range f.batches {
			if !yield(b, nil) {
				return
			}
		}
		if f.err != nil {
			yield(sdk.Batch{}, f.err)
		}
	}
}
func (f *fakeCell) Open(ctx context.Context, _ ...sdk.SessionOption) (session, error) {
	if f.open != nil {
		return f.open(ctx)
	}
	switch {
	case f.session != nil:
	case f.err != nil:
		return nil, f.err
	default:
		return &fakeSession{Result: f.txn}, nil
	}
	return f.session, nil
}
func (f *fakeCell) Close() error { f.called("close"); return nil }

type fakeSession = runtest.Session[held, leading]

// expireWhen lets the deadline of l be now once a file is there.
func expireWhen(l *runtest.Lock, file string) {
	for { // ends with the condition or the test's process
		if _, err := os.Stat(file); err == nil {
			l.Mu.Lock()
			l.Until = time.Now()
			l.Mu.Unlock()
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// granting is a cell whose session is granted l at once.
func granting(l *runtest.Lock) *fakeCell {
	return &fakeCell{session: &fakeSession{OnClaim: func(context.Context, bool) (held, error) { return l, nil }}}
}

// electing is a cell whose session leads with one after the other, at once.
func electing(leads ...*runtest.Lead) *fakeCell {
	return &fakeCell{session: &fakeSession{OnStand: func(context.Context) (leading, error) {
		l := leads[0]
		leads = leads[1:]
		return l, nil
	}}}
}

// outcome is what a command line came to.
type outcome struct {
	code     int
	out, err string
}

// runner is an App on buffers with the environment env.
func runner(c cell, dialErr error, env map[string]string) (*App, *bytes.Buffer, *bytes.Buffer) {
	var out, errs bytes.Buffer
	a := &App{
		In: bytes.NewReader(nil), Out: &out, Err: &errs,
		Now: func() time.Time { return noon }, Zone: time.UTC,
		Getenv: func(name string) (string, bool) { v, ok := env[name]; return v, ok },
		Environ: func() (list []string) {
			for name, value := range env {
				list = append(list, name+"="+value)
			}
			return list
		},
		dial: func(context.Context, sdk.Config) (cell, error) { return c, dialErr },
	}
	return a, &out, &errs
}

func execute(c cell, args ...string) outcome {
	a, out, errs := runner(c, nil, nil)
	code := a.Run(args)
	return outcome{code, out.String(), errs.String()}
}
