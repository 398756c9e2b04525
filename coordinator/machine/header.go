package machine

import (
	"cmp"
	"fmt"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// Header starts every log entry, and carries the leader's time and keep-alives. The commands follow it.
type Header struct {
	// Level is the entry's feature level, stored in its first byte. 0 is written as Oldest.
	Level Level
	// Millis is the wall time in Unix milliseconds. It may go back only if Corrects is set. See [wallTime].
	Millis   int64
	Corrects bool
	// Elapsed is the time since the leader proposed its previous entry, on its monotonic clock and excluding its own pauses.
	Elapsed sessions.Duration
	// KeepAlives lists the keep-alives that the leader received since its previous entry, sorted by session.
	KeepAlives []KeepAlive
	// Digests makes the machine reject a sequence number that was used for a different request: see [Machine.applyOnce]. It is
	// set from level 4 on.
	Digests bool
	// ClaimLabels makes a claim without labels inherit the labels of its session. Append writes it whenever Digests is set, but
	// some recorded entries have only Digests.
	ClaimLabels bool
	// Losses lets a holder that lost its lock end the lock delay: see [Release]. It is set from level 4 on, except in some
	// recorded entries.
	Losses bool
	// LockRules enables the level 5 rules for locks and elections: see [Level]. It is set from level 5 on, except in some
	// recorded entries.
	LockRules bool
	// Summarize makes automatic compaction keep a summary of the history that it drops: see [store.Store.Summarize]. It is set
	// from level 5 on, except in some recorded entries.
	Summarize bool
	// RecordOperators makes the history record the identity of an operator who ends a tenure: see [locks.Note]. It is set from
	// level 5 on, except in some recorded entries.
	RecordOperators bool
	// KeepZooKeeperAddresses is set in the entry that upgrades an existing cell to level 5: see [Machine.ZooKeeperAddresses].
	KeepZooKeeperAddresses bool
	// StartsCounters makes a cell that has applied no entry yet start its tokens and session IDs at the [Watermark]; new in level 7.
	StartsCounters bool

	// rules selects the behavior of an entry from level 6 on, where 0 is written as the level's newest number. It is 0 below level 6.
	rules rulesNumber
}

// rulesNumber identifies the behavior with which an entry is applied. A level stays open for a whole version, but the meaning of
// an entry never changes. A change of behavior that no new field or command enables therefore gets the next number, and applies to
// entries with at least that number.
type rulesNumber uint8

// The rules numbers. This list is append-only.
const (
	firstRules           rulesNumber = iota + 1 // all rules of level 5
	earlyNonceRules                             // a nonce from a clock that is ahead is remembered: see [usedNonces.rememberEarly]
	lostGrantRules                              // a grant that its holder did not release keeps its place: see [locks.LostGrant]
	minHoldTransferRules                        // an operator's transfer ends the minimum hold time
	successionRules                             // the history marks a preemption, and the audit log names the candidate of a transfer

	newestRules rulesNumber = iota
)

// newestRulesOf returns the highest rules number of a level, which is what this binary writes.
func newestRulesOf(l Level) rulesNumber {
	switch {
	case l < lostGrantLevel:
		return earlyNonceRules
	case l == lostGrantLevel:
		return lostGrantRules
	}
	return newestRules
}

// KeepAlive is one keep-alive in an entry's header. Number increases with each keep-alive of the session.
type KeepAlive struct {
	Session sessions.ID
	Number  uint64
}

// MaxElapsed is how far one entry may advance cluster time, and MaxKeepAlives is how many keep-alives one entry may list.
const (
	MaxElapsed    = 3600 * sessions.Second
	MaxKeepAlives = 65536
)

// Append appends the encoded header to b. Session IDs are delta-encoded.
func (h *Header) Append(b []byte) []byte {
	b = append(b, byte(max(h.Level, Oldest)))
	b = record.AppendInt(b, sessions.Time(h.Millis))
	b = record.AppendInt(b, h.Elapsed)
	b = record.AppendUint(b, uint64(len(h.KeepAlives)))
	var last sessions.ID
	for _, x := range h.KeepAlives {
		b = record.AppendUint(b, x.Session-last)
		b = record.AppendUint(b, x.Number)
		last = x.Session
	}
	var memory [32]byte
	return record.AppendBlock(b, h.appendFields(memory[:0]))
}

// headerFlag describes one flag of a [Header].
type headerFlag struct {
	field   record.Field
	value   *bool
	implied bool // every rules number implies the flag
}

// flags lists the flags of h by ascending field number. The list is closed: a new rule gets a [rulesNumber].
func (h *Header) flags() [8]headerFlag {
	return [...]headerFlag{
		{record.Digests, &h.Digests, true},
		{record.ClaimLabels, &h.ClaimLabels, true},
		{record.WallCorrects, &h.Corrects, false},
		{record.Losses, &h.Losses, true},
		{record.LockRules, &h.LockRules, true},
		{record.ZooKeeperAddresses, &h.KeepZooKeeperAddresses, false},
		{record.Summarize, &h.Summarize, true},
		{record.RecordOperators, &h.RecordOperators, true},
	}
}

// appendFields appends the flags and the rules number to a field block.
func (h Header) appendFields(block []byte) []byte {
	h.ClaimLabels = h.Digests
	hasRules := h.Level >= 6
	for _, flag := range h.flags() {
		if *flag.value && !(flag.implied && hasRules) {
			block = record.AppendField(block, flag.field, "")
		}
	}
	if hasRules {
		block = record.AppendField(block, record.RulesNumber, []byte{byte(cmp.Or(h.rules, newestRulesOf(h.Level)))})
	}
	if h.StartsCounters {
		block = record.AppendField(block, record.CountersStart, "")
	}
	return block
}

// readField decodes one numbered field. It returns false if this binary does not know the field or its value at the header's level.
func (h *Header) readField(f record.Field, value *record.Reader) bool {
	known := false
	if f == record.RulesNumber {
		h.rules = rulesNumber(value.Byte())
		known = h.rules >= firstRules && h.rules <= newestRulesOf(h.Level)
	}
	if f == record.CountersStart {
		h.StartsCounters, known = true, true
	}
	for _, flag := range h.flags() {
		known = known || flag.field == f
		if flag.field == f || (flag.implied && f == record.RulesNumber) {
			*flag.value = true
		}
	}
	return known && Level(f.Level()) <= h.Level
}

// read decodes the header of an entry, and returns the commands that follow it. It reuses the memory of h.KeepAlives.
func (h *Header) read(data []byte) (commands []byte, err error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("an entry without a version")
	}
	*h = Header{Level: Level(data[0]), KeepAlives: h.KeepAlives[:0]}
	if err := checkLevel(h.Level); err != nil {
		return nil, err
	}
	r := record.NewReader(data[1:])
	h.Millis, h.Elapsed = r.Int(), sessions.Duration(r.Int())
	if h.Elapsed < 0 || h.Elapsed > MaxElapsed {
		r.Fail("%d µs elapsed: 0 to %d are allowed", h.Elapsed, MaxElapsed)
	}
	n := r.Count()
	if n > MaxKeepAlives {
		r.Fail("%d keep-alives: at most %d are allowed", n, MaxKeepAlives)
	}
	var last sessions.ID
	for range n {
		step := sessions.ID(r.Uint())
		if last+step <= last {
			r.Fail("session %d stands out of order", last+step)
			break
		}
		last += step
		h.KeepAlives = append(h.KeepAlives, KeepAlive{last, r.Uint()})
	}
	// A field block may follow. A command's length prefix starts with a zero byte, and a block's length prefix does not.
	if rest := data[len(data)-r.Len():]; h.Level >= 4 && len(rest) > 0 && rest[0] != 0 {
		r.Block(h.readField)
	}
	return data[len(data)-r.Len():], r.Err()
}

// ReadHeader reads the header of an entry and returns the commands that follow it.
func ReadHeader(entry []byte) (h Header, commands []byte, err error) {
	commands, err = h.read(entry)
	return h, commands, err
}
