package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/pagetimer"
	"github.com/conch-lock/conch/sdk"
)

// This file stores what conch jobs notify has sent. Each command of a job has a numbered slot, and all passes outside a job use slot 0.
// The keys start with PREFIXnotified/SENDER, and continue with:
//
//	;commands          a JSON list with the commandSlot of each slot
//	/NAME, ;N/NAME     the state in the latest message of slot 0, or of slot N, about the job NAME
//	;N;details/NAME    the rest of that sentAlert, as JSON
//
// Version 1.5 reads and writes only the states of slot 0. It would repeat an alert whose key had another value, and report any other key
// among them as a removed job. SENDER is escaped, and so has neither a slash nor a semicolon.
//
// A role or a quota may allow only the keys of version 1.5, so a pass needs only the states.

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

// alertKeys is the access to the keys of one command.
type alertKeys struct {
	client *sdk.Client
	sender string // the start of all keys
	slot   int
	// isRepeat is set if the same run has already started a pass with the same command line.
	isRepeat bool
	// writeErr is the first failure of a write. It keeps no message from being sent, but ends the writes, which would each take a timeout.
	writeErr error
	// optionalErr is the latest rejection of the commands or the details by a role or a quota.
	optionalErr error
}

// tolerateRejection returns the error of a request for the commands or the details, unless a role or a quota has rejected the request.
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

func (k *alertKeys) detailsPrefix() string { return fmt.Sprintf("%s;%d;details/", k.sender, k.slot) }

// read returns the sent alerts by the names of their jobs. Details count only if they were written together with their state, because
// version 1.5 may have changed the state since. Details without a state yield an alert without a State, so that they get deleted.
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

// write stores a job's alert, or deletes it if it has no State. A failure is in writeErr. After a rejection, write stores the state
// alone, if necessary in place of all details, because every pass would repeat an alert without a stored state.
func (k *alertKeys) write(ctx context.Context, name string, alert sentAlert) {
	if k.writeErr != nil {
		return
	}
	stateKey, detailsKey := k.statePrefix()+name, k.detailsPrefix()+name
	ops := []sdk.Op{sdk.DeleteOp(sdk.One(stateKey), false), sdk.DeleteOp(sdk.One(detailsKey), false)}
	if alert.State != "" {
		details, _ := json.Marshal(alert) // Strings and numbers always encode.
		ops = []sdk.Op{sdk.PutOp(stateKey, []byte(alert.State)), sdk.PutOp(detailsKey, details)}
	}
	apply := func(ops ...sdk.Op) error {
		_, err := k.client.Txn(ctx, sdk.Txn{Then: ops})
		return err
	}
	err := apply(ops...)
	if isRejection(err) {
		k.optionalErr = err
		err = apply(ops[0])
	}
	if errors.Is(err, sdk.ErrLimitReached) { // A quota does not count the deletions of the same transaction.
		if apply(sdk.DeleteOp(sdk.Prefix(k.detailsPrefix()), false)) == nil {
			err = apply(ops[0])
		}
	}
	k.writeErr = err
}
