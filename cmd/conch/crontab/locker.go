package crontab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/sdk/once"
)

// releaseTimeout limits how long an outage delays the release of a crontab's lock.
const releaseTimeout = time.Second

// Locker acquires the lock of a named crontab.
type Locker interface {
	// Acquire waits for the lock. If another replica holds it, Acquire first calls onQueued with that replica's host.
	Acquire(ctx context.Context, onQueued func(holder string)) (Hold, error)
}

// Hold is the lock of a named crontab while this replica holds it. Its methods are safe for concurrent use.
type Hold interface {
	// Store writes only while the lock is held. Closing it does not release the lock.
	Store
	Token() uint64
	// Since returns when the lock was granted, on the cluster's clock.
	Since() time.Time
	// Done is closed when the lock is lost or released. Err then returns the reason.
	Done() <-chan struct{}
	Err() error
	// Remove deletes a record under its job's lock, and in the same step writes the record of successor, which may be nil. It returns false
	// if that lock is held, or one of the records has another mod revision.
	Remove(ctx context.Context, job string, modRevision uint64, successor *Successor) (bool, error)
	// Release lets the next replica take over. It must also be called after a loss.
	Release()
}

// Successor is the new record of a job that continues the history of a removed job.
type Successor struct {
	Job         string
	Record      []byte
	ModRevision uint64 // of the record that it replaces
}

// SessionLocker implements [Locker]. Each Acquire has its own connection, and so picks up a rotated credential.
type SessionLocker struct {
	Crontab string
	Labels  map[string]string // describe this process
	Connect func() (Connection, error)
}

// Acquire implements [Locker].
func (l SessionLocker) Acquire(ctx context.Context, onQueued func(holder string)) (Hold, error) {
	conn, err := l.Connect()
	if err != nil {
		return nil, err
	}
	lock, err := l.acquire(ctx, conn, onQueued)
	if err != nil {
		defer conn.Close()
		return nil, l.explainDenial(ctx, conn, err)
	}
	store := NewClient(l.Connect)
	store.conditions = []sdk.Compare{sdk.LockHeld(l.Crontab, lock.Token())}
	return &sessionHold{Client: store, conn: conn, lock: lock}, nil
}

func (l SessionLocker) acquire(ctx context.Context, conn Connection, onQueued func(holder string)) (*sdk.Lock, error) {
	limited, cancel := context.WithTimeout(ctx, conn.Timeout)
	defer cancel()
	// A replica that may use only the lock would keep the crontab from the replicas that can run it.
	if _, err := conn.Client.Range(limited, recordsUnder(l.Crontab), sdk.KeysOnly(), sdk.Limit(1)); err != nil {
		return nil, err
	}
	labels := map[string]string{"cmd": "conch cron"}
	maps.Copy(labels, l.Labels)
	// The next holder need not wait for a lock delay, because the cluster rejects every write of its predecessor.
	session, err := conn.Client.NewSession(limited, sdk.WithSessionLockDelay(0), sdk.WithLabels(labels))
	if err != nil {
		return nil, err
	}
	lock, err := session.TryLock(limited, l.Crontab, sdk.WithLabels(labels), sdk.BesideLeader())
	var rejection *sdk.Error
	if !errors.Is(err, sdk.ErrHeld) || !errors.As(err, &rejection) {
		return lock, err
	}
	onQueued(cmp.Or(rejection.HolderLabels["host"], "another machine"))
	return session.Lock(ctx, l.Crontab, sdk.WithLabels(labels), sdk.BesideLeader())
}

// explainDenial adds a name under the identity's path to an error that denies the crontab's name.
func (l SessionLocker) explainDenial(ctx context.Context, conn Connection, err error) error {
	if !errors.Is(err, sdk.ErrPermissionDenied) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, conn.Timeout)
	defer cancel()
	identity, _ := admin.New(conn.Client).WhoAmI(ctx) // Without the identity, the error has no suggestion.
	if own, _ := path.Split(identity.Name); own != "" && !strings.HasPrefix(l.Crontab, own) {
		return fmt.Errorf("%w; names are absolute, so for the identity %q, use --crontab-name %s",
			err, identity.Name, shellcmd.Quote(own+l.Crontab))
	}
	return fmt.Errorf("%w; a replica must be allowed to acquire the lock %q, and the locks under %q", err, l.Crontab, l.Crontab+"/")
}

func recordsUnder(crontab string) sdk.KeyRange { return sdk.Prefix(once.Key(crontab + "/")) }

// sessionHold implements [Hold]. The lock's session has its own connection, because a [Client] replaces its connection after a failure.
type sessionHold struct {
	*Client
	conn Connection
	lock *sdk.Lock
}

func (h *sessionHold) Token() uint64         { return uint64(h.lock.Token()) }
func (h *sessionHold) Since() time.Time      { return h.lock.Since() }
func (h *sessionHold) Done() <-chan struct{} { return h.lock.Done() }
func (h *sessionHold) Err() error            { return h.lock.Err() }

func (h *sessionHold) Remove(ctx context.Context, job string, modRevision uint64, successor *Successor) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, h.conn.Timeout)
	defer cancel()
	session, key := h.lock.Session(), once.Key(job)
	lock, err := session.TryLock(ctx, job, sdk.WithLabels(map[string]string{run.CallLabel: "removal"}), sdk.BesideLeader())
	if errors.Is(err, sdk.ErrHeld) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer lock.Unlock(ctx) // After an error, the release continues in the background.
	txn := sdk.Txn{
		If: []sdk.Compare{
			sdk.LockHeld(h.lock.Name(), h.lock.Token()), sdk.LockHeld(job, lock.Token()), sdk.ModRevisionIs(key, sdk.Equal, modRevision),
		},
		Then: []sdk.Op{sdk.DeleteOp(sdk.One(key), false)},
	}
	if successor != nil {
		put := run.PutIfUnchanged(once.Key(successor.Job), successor.Record, successor.ModRevision)
		txn.If, txn.Then = append(txn.If, put.If...), append(txn.Then, put.Then...)
	}
	result, err := session.Txn(ctx, txn)
	return result.Succeeded, err
}

func (h *sessionHold) Release() {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	_ = h.lock.Unlock(ctx) // After a failure, the lock expires as it does after a crash.
	h.conn.Close()
}
