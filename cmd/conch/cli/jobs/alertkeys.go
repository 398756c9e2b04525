package jobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/pagetimer"
	"github.com/conch-lock/conch/sdk"
)

// This file stores what conch jobs notify has sent. Each command of a job has a numbered slot, and all passes outside a job use slot 0.
// The keys start with PREFIXnotified/SENDER, and continue with:
//
//	;commands          a JSON list with the commandSlot of each slot
//	/NAME, ;N/NAME     the state in the latest message of slot 0, or of slot N, about the job NAME; empty before the first message
//	;N;details/NAME    the rest of that sentAlert, as JSON
//	;N;warnings/ID     the sentAlert of a warning of conch status, as JSON
//	;N;unsent/KEY      the sentAlert of a message for which the command was started, and has not succeeded
//
// SENDER is escaped, and so has neither a slash nor a semicolon. A role or a quota may allow only the states, so a pass needs no other key.

// maxSlots limits the commands of one sender.
const maxSlots = 16

// The reasons for which a command gets no message.
var (
	errSameCommand = errors.New("this run of the job has already made a pass with the same command line, so this command would get " +
		"no message: make the two command lines differ, as in conch jobs notify -- env CHANNEL=mail CMD")
	errTooManyCommands = fmt.Errorf("a job can run conch jobs notify with at most %d commands: move the others to a second job", maxSlots)
)

// commandSlot says which command has last used a slot.
type commandSlot struct {
	Command string `json:"command"` // a hash, because a command line may contain a secret
	Run     string `json:"run"`     // the fencing token of the job's run
}

func hashCommand(command []string) string {
	sum := sha256.Sum256([]byte(strings.Join(command, "\x00")))
	return fmt.Sprintf("%x", sum[:8])
}

// chooseSlot returns the index of a command's slot, which is len(slots) for a new slot. An unknown command takes the first slot that the
// run has not used, so that an edit of the command, or a date in its arguments, repeats no alert.
func chooseSlot(slots []commandSlot, own commandSlot) (int, error) {
	known := slices.IndexFunc(slots, func(s commandSlot) bool { return s.Command == own.Command })
	unused := slices.IndexFunc(slots, func(s commandSlot) bool { return s.Run != own.Run })
	switch {
	case known >= 0:
		return known, nil
	case unused >= 0:
		return unused, nil
	case len(slots) < maxSlots:
		return len(slots), nil
	}
	return 0, errTooManyCommands
}

// alertKeys reads and writes the keys that record which messages one command has got.
type alertKeys struct {
	client  *sdk.Client
	timeout time.Duration // of each write
	sender  string        // the start of all keys
	slot    int
	// isRepeat is set if the same run has already started a pass with the same command line.
	isRepeat bool
	// writeErr is the first write that has failed without a rejection, as in an outage. It keeps no message from being sent, but ends the
	// writes, which would each take a timeout.
	writeErr error
	// stateErr is the first rejection of the state of a message that was sent.
	stateErr error
	// optionalErr is the latest rejection of a key other than a state by a role or a quota.
	optionalErr error
}

// tolerateRejection returns the error of a request for a key other than a state, unless a role or a quota has rejected the request.
func (k *alertKeys) tolerateRejection(err error) error {
	if !isRejection(err) {
		return err
	}
	k.optionalErr = err
	return nil
}

func isRejection(err error) bool {
	return errors.Is(err, sdk.ErrPermissionDenied) || errors.Is(err, sdk.ErrLimitReached) || errors.Is(err, sdk.ErrNoSpace)
}

// takeSlot chooses the slot of a command, and records the choice. Outside a job, nothing shows whether a command line is a second
// command or the first command with another argument, so the slot stays 0.
func (k *alertKeys) takeSlot(ctx context.Context, own commandSlot) error {
	if own.Run == "" {
		return nil
	}
	key := k.sender + ";commands"
	for {
		found, err := k.client.Range(ctx, sdk.One(key))
		if err != nil {
			return k.tolerateRejection(err)
		}
		var stored sdk.KeyValue
		var slots []commandSlot
		if len(found.KVs) > 0 {
			stored = found.KVs[0]
		}
		if json.Unmarshal(stored.Value, &slots) != nil || len(slots) > maxSlots { // The key is missing, or another program has written it.
			slots = nil
		}
		k.slot, err = chooseSlot(slots, own)
		if err != nil {
			return err
		}
		k.isRepeat = slices.Contains(slots, own)
		value, err := json.Marshal(slices.Replace(slots, k.slot, min(k.slot+1, len(slots)), own))
		if err != nil {
			return err
		}
		result, err := k.client.Txn(ctx, run.PutIfUnchanged(key, value, stored.ModRevision))
		if err != nil || result.Succeeded {
			k.writeErr = k.tolerateRejection(err)
			return nil
		}
	}
}

func (k *alertKeys) statePrefix() string {
	if k.slot == 0 {
		return k.sender + "/"
	}
	return fmt.Sprintf("%s;%d/", k.sender, k.slot)
}

// optionalPrefix starts the keys of the slot that a pass can do without.
func (k *alertKeys) optionalPrefix() string { return fmt.Sprintf("%s;%d;", k.sender, k.slot) }

func (k *alertKeys) detailsPrefix() string  { return k.optionalPrefix() + "details/" }
func (k *alertKeys) warningsPrefix() string { return k.optionalPrefix() + "warnings/" }
func (k *alertKeys) unsentPrefix() string   { return k.optionalPrefix() + "unsent/" }

// read returns the sent alerts by the names of their jobs. Details count only if they were written together with their state, because
// writeJobAlert may have stored a later state alone.
// Details without a state yield an alert without a State, so that they get deleted.
func (k *alertKeys) read(ctx context.Context) (map[string]sentAlert, error) {
	sent, revisions := map[string]sentAlert{}, map[string]uint64{}
	err := k.readEach(ctx, k.statePrefix(), func(name string, kv sdk.KeyValue) {
		sent[name], revisions[name] = sentAlert{State: string(kv.Value)}, kv.ModRevision
	})
	if err != nil {
		return nil, err
	}
	err = k.readEach(ctx, k.detailsPrefix(), func(name string, kv sdk.KeyValue) {
		alert := sent[name]
		if kv.ModRevision != revisions[name] || json.Unmarshal(kv.Value, &alert) != nil {
			alert = sentAlert{State: alert.State}
		}
		sent[name] = alert
	})
	return sent, k.tolerateRejection(err)
}

// readWarnings returns the sent warnings of conch status by their IDs.
func (k *alertKeys) readWarnings(ctx context.Context) (map[string]sentAlert, error) {
	sent := map[string]sentAlert{}
	err := k.readEach(ctx, k.warningsPrefix(), func(id string, kv sdk.KeyValue) {
		alert := sentAlert{State: jobrecord.StateWarning.String()}
		if json.Unmarshal(kv.Value, &alert) != nil {
			alert = sentAlert{}
		}
		sent[id] = alert
	})
	return sent, k.tolerateRejection(err)
}

// readUnsent returns the revision of the latest attempt to send each message that has not been sent, by the message's [alertChange.key].
func (k *alertKeys) readUnsent(ctx context.Context) (map[string]uint64, error) {
	attempts := map[string]uint64{}
	err := k.readEach(ctx, k.unsentPrefix(), func(key string, kv sdk.KeyValue) { attempts[key] = kv.ModRevision })
	return attempts, k.tolerateRejection(err)
}

// checkWritable fails if the client's role does not allow it to record messages. Its transaction changes nothing.
func (k *alertKeys) checkWritable(ctx context.Context) error {
	_, err := k.client.Txn(ctx, sdk.Txn{Else: []sdk.Op{sdk.DeleteOp(sdk.Prefix(k.statePrefix()), false)}})
	if errors.Is(err, sdk.ErrPermissionDenied) {
		return fmt.Errorf("no message was sent, because the keys that record messages cannot be written: %w", err)
	}
	k.writeErr = cmp.Or(k.writeErr, err)
	return nil
}

// probeState creates and deletes the key for the state of a job that has none. It returns the rejection by a quota, if there is one.
func (k *alertKeys) probeState(ctx context.Context, name string) error {
	if k.writeErr != nil {
		return nil
	}
	key := k.statePrefix() + name
	err := k.applyToState(ctx, sdk.PutOp(key, nil))
	if isRejection(err) && !errors.Is(err, sdk.ErrNoSpace) { // A full cluster is an outage, which must not silence the alerts.
		return err
	}
	if err == nil {
		err = k.apply(ctx, sdk.DeleteOp(sdk.One(key), false))
	}
	k.writeErr = err
	return nil
}

// markUnsent records an attempt to send a message. It returns false if a role or a quota has rejected the key. The key holds the message's
// record, so its acceptance also shows that the record of a warning will fit.
func (k *alertKeys) markUnsent(ctx context.Context, m alertChange) (isAllowed bool) {
	return k.writeOptional(ctx, sdk.PutOp(k.unsentPrefix()+m.key(), m.record.encode()))
}

func (s *sentAlert) encode() []byte {
	value, _ := json.Marshal(s) // Strings and numbers always encode.
	return value
}

func (k *alertKeys) clearUnsent(ctx context.Context, key string) {
	k.writeOptional(ctx, sdk.DeleteOp(sdk.One(k.unsentPrefix()+key), false))
}

// writeOptional changes a key that a pass can do without. It returns false if a role or a quota has rejected the change.
func (k *alertKeys) writeOptional(ctx context.Context, op sdk.Op) (isAllowed bool) {
	if k.writeErr != nil {
		return true
	}
	err := k.apply(ctx, op)
	k.writeErr = k.tolerateRejection(err)
	return !isRejection(err)
}

func (k *alertKeys) apply(ctx context.Context, ops ...sdk.Op) error {
	ctx, cancel := context.WithTimeout(ctx, k.timeout)
	defer cancel()
	_, err := k.client.Txn(ctx, sdk.Txn{Then: ops})
	return err
}

func (k *alertKeys) readEach(ctx context.Context, prefix string, visit func(name string, kv sdk.KeyValue)) error {
	for page, err := range pagetimer.EachPage(ctx, k.client.RangePages(ctx, sdk.Prefix(prefix))) {
		if err != nil {
			return err
		}
		for _, kv := range page.KVs {
			visit(strings.TrimPrefix(kv.Key, prefix), kv)
		}
	}
	return nil
}

// write stores the record of a change, or deletes that record if it has no State. A failure is in writeErr or stateErr.
func (k *alertKeys) write(ctx context.Context, change alertChange) {
	switch key := k.warningsPrefix() + change.name; {
	case k.writeErr != nil:
	case !change.isStatusWarning:
		if err := k.writeJobAlert(ctx, change.name, change.record); isRejection(err) {
			k.stateErr = cmp.Or(k.stateErr, err)
		} else {
			k.writeErr = err
		}
	case change.record.State == "":
		k.writeOptional(ctx, sdk.DeleteOp(sdk.One(key), false))
	default:
		k.writeOptional(ctx, sdk.PutOp(key, change.record.encode()))
	}
}

// writeJobAlert implements write for a job. After a rejection, it stores the state alone.
func (k *alertKeys) writeJobAlert(ctx context.Context, name string, alert sentAlert) error {
	stateKey, detailsKey := k.statePrefix()+name, k.detailsPrefix()+name
	ops := []sdk.Op{sdk.DeleteOp(sdk.One(stateKey), false), sdk.DeleteOp(sdk.One(detailsKey), false)}
	if alert.State != "" {
		ops = []sdk.Op{sdk.PutOp(stateKey, []byte(alert.State)), sdk.PutOp(detailsKey, alert.encode())}
	}
	err := k.apply(ctx, ops...)
	if isRejection(err) {
		k.optionalErr = err
		err = k.applyToState(ctx, ops[0])
	}
	return err
}

// applyToState changes the key of a state, if necessary in place of all optional keys.
func (k *alertKeys) applyToState(ctx context.Context, op sdk.Op) error {
	err := k.apply(ctx, op)
	if errors.Is(err, sdk.ErrLimitReached) { // A quota does not count the deletions of the same transaction.
		k.optionalErr = err
		if k.apply(ctx, sdk.DeleteOp(sdk.Prefix(k.optionalPrefix()), false)) == nil {
			err = k.apply(ctx, op)
		}
	}
	return err
}
