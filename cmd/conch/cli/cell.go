package cli

import (
	"context"
	"iter"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

// cell is what commands ask of a cluster. *sdk.Client does it; tests put a
// fake one in.
type cell interface {
	LockPages(ctx context.Context, prefix string) iter.Seq2[[]sdk.LockInfo, error]
	ShowLock(ctx context.Context, name string) (sdk.LockInfo, error)
	LockHistory(ctx context.Context, name string, limit int) (sdk.History, error)
	BreakLock(ctx context.Context, name string, token sdk.Token, reason string) error
	CheckToken(ctx context.Context, name string, token sdk.Token) (sdk.TokenCheck, error)

	ElectionPages(ctx context.Context, prefix string) iter.Seq2[[]sdk.ElectionInfo, error]
	ShowElection(ctx context.Context, name string) (sdk.ElectionInfo, error)
	ElectionHistory(ctx context.Context, name string, limit int) (sdk.LeaderHistory, error)
	Observe(ctx context.Context, name string, opts ...sdk.ObserveOption) iter.Seq2[sdk.LeaderChange, error]
	ObservePrefix(ctx context.Context, prefix string, opts ...sdk.ObserveOption) iter.Seq2[sdk.LeaderChange, error]
	ProclaimAs(ctx context.Context, name string, token sdk.Token, value []byte) error
	ResignElection(ctx context.Context, name string, token sdk.Token, reason string) error
	ResignAs(ctx context.Context, name string, session sdk.SessionID, token sdk.Token, reason string) error
	TransferElection(ctx context.Context, name string, token sdk.Token, to sdk.SessionID, reason string) (sdk.Token, error)

	SessionPages(ctx context.Context) iter.Seq2[[]sdk.SessionInfo, error]
	SessionPagesOf(ctx context.Context, owner string) iter.Seq2[[]sdk.SessionInfo, error]
	ShowSession(ctx context.Context, id sdk.SessionID) (sdk.SessionInfo, error)
	EndSession(ctx context.Context, id sdk.SessionID, reason string) error

	Status(ctx context.Context) (sdk.Status, error)
	Inspect(ctx context.Context) (sdk.Status, error)
	Hash(ctx context.Context) (sdk.Hashes, error)
	Configure(ctx context.Context, s sdk.Settings) (sdk.Settings, error)
	TransferLeader(ctx context.Context, node string) (string, error)
	AddMember(ctx context.Context, name, peer string, opts ...sdk.MemberOption) (sdk.Member, error)
	ReplaceMember(ctx context.Context, name, peer string, opts ...sdk.MemberOption) (sdk.Member, error)
	RemoveMember(ctx context.Context, name string, opts ...sdk.MemberOption) (sdk.Member, error)
	PromoteMember(ctx context.Context, name string, opts ...sdk.MemberOption) (sdk.Member, error)

	Cells(ctx context.Context) ([]sdk.Cell, error)
	CreateCell(ctx context.Context, name string, cfg sdk.CellConfig) error
	DeleteCell(ctx context.Context, name string, force bool) error
	MoveCell(ctx context.Context, name string, to sdk.CellMove) error
	AdministerCell(ctx context.Context, name, token string) error

	WhoAmI(ctx context.Context) (sdk.Identity, error)
	Roles(ctx context.Context) ([]sdk.Role, error)
	Grants(ctx context.Context) ([]sdk.RoleGrant, error)
	Identities(ctx context.Context) ([]sdk.IdentityRecord, error)
	Credentials(ctx context.Context) ([]sdk.Credential, error)
	Passwords(ctx context.Context) ([]string, error)
	Quotas(ctx context.Context) ([]sdk.Quota, error)
	Issuers(ctx context.Context) ([]sdk.Issuer, error)
	Revocations(ctx context.Context) ([]sdk.Revocation, error)
	ChangeRights(ctx context.Context, changes ...sdk.RightsChange) error
	Refused(ctx context.Context) (sdk.RefusalReport, error)
	Audit(ctx context.Context, q sdk.AuditQuery) iter.Seq2[[]sdk.AuditEvent, error]

	Range(ctx context.Context, keys sdk.KeyRange, opts ...sdk.RangeOption) (sdk.RangeResult, error)
	RangePages(ctx context.Context, keys sdk.KeyRange, opts ...sdk.RangeOption) iter.Seq2[sdk.RangeResult, error]
	Txn(ctx context.Context, t sdk.Txn) (sdk.TxnResult, error)
	Compact(ctx context.Context, revision uint64) error
	Watch(ctx context.Context, keys sdk.KeyRange, opts ...sdk.WatchOption) iter.Seq2[sdk.Batch, error]

	Open(ctx context.Context, opts ...sdk.SessionOption) (run.Session, error)
	Close() error
}

// dialSDK connects with the client library.
func dialSDK(ctx context.Context, cfg sdk.Config) (cell, error) {
	c, err := sdk.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return client{c}, nil
}

type client struct{ *sdk.Client }

func (c client) Open(ctx context.Context, opts ...sdk.SessionOption) (run.Session, error) {
	s, err := c.NewSession(ctx, opts...)
	if err != nil {
		return nil, err
	}
	return openSession{s}, nil
}

type openSession struct{ *sdk.Session }

func (s openSession) Claim(ctx context.Context, name string, opts ...sdk.LockOption) (run.Held, error) {
	return orNil(s.Lock(ctx, name, opts...))
}

func (s openSession) TryClaim(ctx context.Context, name string, opts ...sdk.LockOption) (run.Held, error) {
	return orNil(s.TryLock(ctx, name, opts...))
}

func (s openSession) Stand(ctx context.Context, name string, value []byte, opts ...sdk.CampaignOption) (run.Leading, error) {
	l, err := s.Campaign(ctx, name, value, opts...)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// orNil keeps a nil *sdk.Lock from becoming a held that is not nil.
func orNil(l *sdk.Lock, err error) (run.Held, error) {
	if err != nil {
		return nil, err
	}
	return l, nil
}
