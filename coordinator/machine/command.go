package machine

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// MaxCommand is the maximum size of an encoded command, in bytes.
const MaxCommand = 1<<20 + 512<<10

// Header starts every log entry, and carries the leader's time and keep-alives. The commands follow it.
type Header struct {
	// Level is the entry's feature level, stored in its first byte. 0 is written as Released.
	Level Level
	// Millis is the wall time in Unix milliseconds. It may go back only if Corrects is set. See [wallTime].
	Millis   int64
	Corrects bool
	// Elapsed is the time since the leader proposed its previous entry, on its monotonic clock and excluding its own pauses.
	Elapsed sessions.Duration
	// Heard lists the keep-alives that the leader received since its previous entry, sorted by session.
	Heard []KeepAlive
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
	b = append(b, byte(max(h.Level, Released)))
	b = record.AppendInt(b, sessions.Time(h.Millis))
	b = record.AppendInt(b, h.Elapsed)
	b = record.AppendUint(b, uint64(len(h.Heard)))
	var last sessions.ID
	for _, x := range h.Heard {
		b = record.AppendUint(b, x.Session-last)
		b = record.AppendUint(b, x.Number)
		last = x.Session
	}
	var memory [16]byte
	block := memory[:0]
	if h.Digests {
		block = record.AppendField(block, record.Digests, "")
		block = record.AppendField(block, record.ClaimLabels, "")
	}
	if h.Corrects {
		block = record.AppendField(block, record.WallCorrects, "")
	}
	if h.Losses {
		block = record.AppendField(block, record.Losses, "")
	}
	if h.LockRules {
		block = record.AppendField(block, record.LockRules, "")
	}
	if h.KeepZooKeeperAddresses {
		block = record.AppendField(block, record.ZooKeeperAddresses, "")
	}
	if h.Summarize {
		block = record.AppendField(block, record.Summarize, "")
	}
	if h.RecordOperators {
		block = record.AppendField(block, record.RecordOperators, "")
	}
	return record.AppendBlock(b, block)
}

// read decodes the header of an entry, and returns the commands that follow it. It reuses the memory of h.Heard.
func (h *Header) read(data []byte) (commands []byte, err error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("an entry without a version")
	}
	h.Level = Level(data[0])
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
	h.Heard = h.Heard[:0]
	var last sessions.ID
	for range n {
		step := sessions.ID(r.Uint())
		if last+step <= last {
			r.Fail("session %d stands out of order", last+step)
			break
		}
		last += step
		h.Heard = append(h.Heard, KeepAlive{last, r.Uint()})
	}
	h.Digests, h.ClaimLabels, h.Corrects, h.Losses, h.LockRules, h.Summarize = false, false, false, false, false, false
	h.KeepZooKeeperAddresses, h.RecordOperators = false, false
	// A field block may follow. A command's length prefix starts with a zero byte, and a block's length prefix does not.
	if rest := data[len(data)-r.Len():]; h.Level >= 4 && len(rest) > 0 && rest[0] != 0 {
		r.Block(func(f record.Field, _ *record.Reader) bool {
			switch f {
			case record.Digests:
				h.Digests = true
			case record.ClaimLabels:
				h.ClaimLabels = true
			case record.WallCorrects:
				h.Corrects = true
			case record.Losses:
				h.Losses = true
			case record.LockRules:
				h.LockRules = true
				return h.Level >= 5
			case record.ZooKeeperAddresses:
				h.KeepZooKeeperAddresses = true
				return h.Level >= 5
			case record.Summarize:
				h.Summarize = true
				return h.Level >= 5
			case record.RecordOperators:
				h.RecordOperators = true
				return h.Level >= 5
			default:
				return false
			}
			return true
		})
	}
	return data[len(data)-r.Len():], r.Err()
}

// ReadHeader reads the header of an entry and returns the commands that follow it.
func ReadHeader(entry []byte) (h Header, commands []byte, err error) {
	commands, err = h.read(entry)
	return h, commands, err
}

// Command is one request in the log. Origin is the ID of the node that waits for the result, and Request is that node's number
// for the request. Both are zero if no node waits.
type Command struct {
	Origin  uint64
	Request uint64
	// Judged is the auth revision under which the command was authorized: see [rights.Table.AuthRevision]. It is 0 while
	// permissions are not enforced.
	Judged uint64
	// Asker identifies the sender, for the commands that need it: see [Machine.Names]. It is nil below level 3.
	Asker *Asker
	Op    Op
}

// Op is the operation of a command. The cell and the server use an Op only through these methods, so the compiler makes each new
// operation define all of its properties.
type Op interface {
	kind() byte
	// serialize encodes or decodes the fixed fields. For the numbered fields, see [opWithFields].
	serialize(c record.Codec) record.Codec
	check() error           // validates the fields, without the state; there is no other validation
	apply(m *Machine) Reply // executes the operation when its entry is applied

	minLevel() Level // the lowest feature level that supports the kind and the fixed fields
	audited() bool   // the operation may add an event to the audit log
	// Access returns the permissions that the sender needs when authentication is enabled.
	Access() Access

	// Owner returns the session that sends the operation. It returns 0 for an operator's command and for OpenSession.
	Owner() sessions.ID
	// Repeatable reports whether a node may resend the operation when its outcome is unknown, because applying it twice is
	// harmless.
	Repeatable() bool
	// Relieves reports whether the operation frees resources, and is therefore never rejected under overload. The result is the
	// same for all operations of one type.
	Relieves() bool
}

// The command kinds. This list is append-only. A new kind must belong to an unreleased level ([MinLevel]): below that level, every
// node treats the command as malformed, as older binaries do. New fields of an existing kind go into its field block: see
// [opWithFields].
const (
	kindOpenSession byte = iota + 1
	kindEndSession
	kindAcquire
	kindRelease
	kindCancel
	kindBreak
	kindTxn
	kindCompact
	kindHash
	kindCampaign
	kindProclaim
	kindResign
	kindTransfer
	kindConfigure // level 3 starts here
	kindStopGrowth
	kindChangeRights
	kindResetRights
	kindLogin
	kindAttest
	kindUsed
	kindChangeCell // level 4 starts here
	kindNoteSeat
	kindNoteNodes
	kindAdopt
	kindInUse // level 5 starts here
	kindNoteAuthMode
	kindResize
	kindRenewHandle
	kindReleaseHandle
)

// kindLevel returns the feature level that introduced a command kind.
func kindLevel(kind byte) Level {
	switch {
	case kind < kindConfigure:
		return Released
	case kind < kindChangeCell:
		return 3
	case kind <= kindAdopt:
		return 4
	}
	return 5
}

// Flags in a command's kind byte, which say that Judged, Asker or a field block is present. These parts follow the request
// number, in this order.
const (
	flagAuthRevision = 0x80
	flagSender       = 0x40
	flagFieldBlock   = 0x20
)

// opWithFields is an Op with fields that were added after level 3. They are encoded in a block of numbered fields, so that an
// unused field takes no space, and a binary that does not know a field stops instead of ignoring it.
type opWithFields interface {
	fields(c record.Codec) record.Codec
}

// opWithHotFields is the faster form of opWithFields for [Acquire] and [Release], with separate encode and decode methods.
type opWithHotFields interface {
	appendFields(block []byte) []byte
	readField(f record.Field, value *record.Reader) bool // returns false for an unknown field
}

// encodeFieldBlock returns the encoded numbered fields of an Op.
func encodeFieldBlock(op Op) (block []byte) {
	switch o := op.(type) {
	case opWithHotFields:
		block = o.appendFields(nil)
	case opWithFields:
		block = o.fields(record.Encoder(nil)).Encoded()
	}
	return block
}

// readFieldBlock decodes a block of numbered fields into op.
func readFieldBlock(op Op, block []byte) error {
	switch o := op.(type) {
	case opWithHotFields:
		return record.ReadFields(block, o.readField)
	case opWithFields:
		return record.ReadFields(block, record.FieldReader(o.fields))
	}
	return record.ReadFields(block, func(record.Field, *record.Reader) bool { return false })
}

var opConstructors = [...]func() Op{
	kindOpenSession:  func() Op { return new(OpenSession) },
	kindEndSession:   func() Op { return new(EndSession) },
	kindAcquire:      func() Op { return new(Acquire) },
	kindRelease:      func() Op { return new(Release) },
	kindCancel:       func() Op { return new(Cancel) },
	kindBreak:        func() Op { return new(Break) },
	kindTxn:          func() Op { return new(Txn) },
	kindCompact:      func() Op { return new(Compact) },
	kindHash:         func() Op { return new(Hash) },
	kindCampaign:     func() Op { return new(Campaign) },
	kindProclaim:     func() Op { return new(Proclaim) },
	kindResign:       func() Op { return new(Resign) },
	kindTransfer:     func() Op { return new(Transfer) },
	kindConfigure:    func() Op { return new(Configure) },
	kindStopGrowth:   func() Op { return new(StopGrowth) },
	kindChangeRights: func() Op { return new(ChangeRights) },
	kindResetRights:  func() Op { return new(ResetRights) },
	kindLogin:        func() Op { return new(Login) },
	kindAttest:       func() Op { return new(RecordAudit) },
	kindUsed:         func() Op { return new(Used) },
	kindChangeCell:   func() Op { return new(ChangeCell) },
	kindNoteSeat:     func() Op { return new(NoteSeat) },
	kindNoteNodes:    func() Op { return new(NoteNodes) },
	kindAdopt:        func() Op { return new(Adopt) },
	kindInUse:        func() Op { return new(InUse) },
	kindNoteAuthMode: func() Op { return new(NoteAuthMode) },

	kindResize:        func() Op { return new(Resize) },
	kindRenewHandle:   func() Op { return new(RenewHandle) },
	kindReleaseHandle: func() Op { return new(ReleaseHandle) },
}

// newOp returns an empty operation of the given kind, or nil if the kind is unknown.
func newOp(kind byte) Op {
	if kind < kindOpenSession || int(kind) >= len(opConstructors) {
		return nil
	}
	return opConstructors[kind]()
}

// Append appends the encoded command to b, prefixed with its length.
func (c Command) Append(b []byte) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0, c.Op.kind())
	b = record.AppendUint(b, c.Origin)
	b = record.AppendUint(b, c.Request)
	if c.Judged != 0 {
		b[start+4] |= flagAuthRevision
		b = record.AppendUint(b, c.Judged)
	}
	if c.Asker != nil {
		b[start+4] |= flagSender
		b = c.Asker.serialize(record.Encoder(b)).Encoded()
	}
	if block := encodeFieldBlock(c.Op); len(block) > 0 {
		b[start+4] |= flagFieldBlock
		b = record.AppendBlock(b, block)
	}
	b = c.Op.serialize(record.Encoder(b)).Encoded()
	n := len(b) - start - 4
	b[start], b[start+1], b[start+2], b[start+3] = byte(n>>24), byte(n>>16), byte(n>>8), byte(n)
	return b
}

// Check returns an error if a command is invalid. Call it before proposing.
func (c Command) Check() error { return c.Op.check() }

// Split splits a sequence of encoded commands into the first command, without its length prefix, and the rest.
func Split(b []byte) (command, rest []byte, err error) {
	if len(b) < 4 {
		return nil, nil, fmt.Errorf("a command's length takes 4 bytes, %d are left", len(b))
	}
	n := int(b[0])<<24 | int(b[1])<<16 | int(b[2])<<8 | int(b[3])
	if n > MaxCommand || n > len(b)-4 {
		return nil, nil, fmt.Errorf("a command of %d bytes: %d are left and %d allowed", n, len(b)-4, MaxCommand)
	}
	return b[4 : 4+n], b[4+n:], nil
}

// Decode decodes and validates a command without its length prefix. After an error, Origin and Request are set if they could be
// read.
func Decode(b []byte) (Command, error) { return decodeCommand(record.NewReader(b), newOp, Newest) }

// commandDecoder decodes the commands of an entry one at a time. It reuses the memory of Acquire and Release, the most frequent
// commands.
type commandDecoder struct {
	reader  record.Reader
	acquire Acquire
	release Release
}

func (d *commandDecoder) decode(b []byte, l Level) (Command, error) {
	d.reader.Reset(b)
	return decodeCommand(&d.reader, d.newPooledOp, l)
}

func (d *commandDecoder) newPooledOp(kind byte) Op {
	switch kind {
	case kindAcquire:
		clear(d.acquire.Items)
		d.acquire = Acquire{Items: d.acquire.Items[:0]}
		return &d.acquire
	case kindRelease:
		d.release = Release{}
		return &d.release
	}
	return newOp(kind)
}

func decodeCommand(r *record.Reader, newOp func(kind byte) Op, l Level) (Command, error) {
	kind := r.Byte()
	c := Command{Origin: r.Uint(), Request: r.Uint()}
	if kind&flagAuthRevision != 0 && l >= 3 {
		kind &^= flagAuthRevision
		if c.Judged = r.Uint(); c.Judged == 0 {
			r.Fail("judged at 0: it is left out")
		}
	}
	if kind&flagSender != 0 && l >= 3 {
		kind &^= flagSender
		c.Asker = new(Asker)
		c.Asker.serialize(record.Decoder(r))
	}
	var block []byte
	if kind&flagFieldBlock != 0 && l >= 4 {
		kind &^= flagFieldBlock
		if block = r.Bytes(); len(block) == 0 {
			r.Fail("an empty block of fields: it is left out")
		}
	}
	c.Op = newOp(kind)
	if c.Op == nil || kindLevel(kind) > l {
		return c, fmt.Errorf("command kind %d is not known", kind)
	}
	c.Op.serialize(record.DecoderAt(r, uint8(l)))
	if err := r.Done(); err != nil {
		return c, err
	}
	if block != nil {
		if err := readFieldBlock(c.Op, block); err != nil {
			return c, err
		}
		if l < Newest && Level(record.BlockLevel(block)) > l { // binaries of level l stop here too
			return c, fmt.Errorf("%w at level %d", record.ErrField, l)
		}
	}
	if t, ok := c.Op.(*Txn); ok && l < 3 {
		return c, t.checkWithin(store.FirstReleaseLimits())
	}
	return c, c.Op.check()
}

// codeOperatorName encodes or decodes the operator's name, which was added in level 3. Level 3 fields come last in a command and
// are omitted when zero, so that other commands keep their level 2 encoding. Below level 3 the extra bytes make a command
// malformed, as they do for the first release.
func codeOperatorName(c *record.Codec, by *string) {
	if c.Tail(3, *by != "") {
		if record.String(c, by); *by == "" {
			c.Fail("an empty name of the operator: it is left out")
		}
	}
}

func codeLabels(c *record.Codec, l *sessions.Labels) {
	c.Pair(l.Append, func(r *record.Reader) { *l = sessions.ReadLabels(r) })
}

// opWithOperator is an Op that can carry the name of the operator who sent it.
type opWithOperator interface{ operatorName() *string }

func (o *EndSession) operatorName() *string { return &o.By }
func (o *Break) operatorName() *string      { return &o.By }
func (o *Resign) operatorName() *string     { return &o.By }
func (o *Transfer) operatorName() *string   { return &o.By }
