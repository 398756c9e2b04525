package machine

import (
	"math"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
)

// The encoding of the directory, and of its parts in commands.

func appendList[T any](b []byte, list []T, one func(b []byte, x T) []byte) []byte {
	b = record.AppendUint(b, uint64(len(list)))
	for _, x := range list {
		b = one(b, x)
	}
	return b
}

func readList[T any](r *record.Reader, one func(*record.Reader) T) (list []T) {
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		list = append(list, one(r))
	}
	return list
}

func appendNode(b []byte, n Node) []byte {
	return record.AppendBool(record.AppendString(record.AppendUint(b, n.ID), n.Name), n.Voter)
}

func readNode(r *record.Reader) Node { return Node{r.Uint(), r.String(), r.Bool()} }

func appendSeat(b []byte, s Seat) []byte {
	return record.AppendUint(record.AppendString(record.AppendUint(b, s.Node), s.Name), s.Stay)
}

func readSeat(r *record.Reader) Seat { return Seat{r.Uint(), r.String(), readStay(r)} }

func readStay(r *record.Reader) uint16 {
	n := r.Uint()
	if n > math.MaxUint16 {
		r.Fail("stay %d: at most %d is allowed", n, math.MaxUint16)
	}
	return uint16(n)
}

func (k Key) append(b []byte) []byte {
	if b = record.AppendString(b, k.ID); k.ID != "" {
		b = append(b, k.Hash[:]...)
	}
	return b
}

func readKey(r *record.Reader) (k Key) {
	if k.ID = r.String(); k.ID != "" {
		for i := range k.Hash {
			k.Hash[i] = r.Byte()
		}
	}
	return k
}

func appendUints(b []byte, list ...uint64) []byte {
	for _, n := range list {
		b = record.AppendUint(b, n)
	}
	return b
}

func (d *Directory) append(b []byte) []byte {
	return appendList(appendUints(b, d.Version, d.last, d.lead, d.adopted, d.NodesAt), d.Nodes, appendNode)
}

func (d *Directory) read(r *record.Reader) {
	d.Version, d.last, d.lead, d.adopted, d.NodesAt = r.Uint(), r.Uint(), r.Uint(), r.Uint(), r.Uint()
	d.Nodes = readList(r, readNode)
}

func (c *CellRow) append(b []byte) []byte {
	b = record.AppendBool(record.AppendString(b, c.Name), c.Ended)
	b = appendUints(b, c.Changed, uint64(c.Stays), c.Quorum, c.Adoptions)
	b = appendList(c.Administrator.append(b), c.On, record.AppendString[string])
	for _, seats := range [...][]Seat{c.Wanted, c.Leaving, c.Left, c.First} {
		b = appendList(b, seats, appendSeat)
	}
	b = record.AppendInt(append(b, byte(c.Level), byte(c.Mode)), c.Began)
	b = appendUints(b, c.Life, uint64(c.Settings.QuotaBytes), c.Settings.KeepRevisions, uint64(c.Settings.KeepMillis), c.Above, c.Lead, c.Backup, c.Nonce)
	return c.Admin.append(b)
}

func readCellRow(number uint64, r *record.Reader) *CellRow {
	c := &CellRow{Number: number, Name: r.String(), Ended: r.Bool(), Changed: r.Uint(), Stays: readStay(r), Quorum: r.Uint(), Adoptions: r.Uint()}
	c.Administrator, c.On = readKey(r), readList(r, (*record.Reader).String)
	for _, seats := range [...]*[]Seat{&c.Wanted, &c.Leaving, &c.Left, &c.First} {
		*seats = readList(r, readSeat)
	}
	c.Level, c.Mode, c.Began, c.Life = Level(r.Byte()), rights.Mode(r.Byte()), r.Int(), r.Uint()
	c.Settings = store.Settings{QuotaBytes: int64(r.Uint()), KeepRevisions: r.Uint(), KeepMillis: int64(r.Uint())}
	c.Above, c.Lead, c.Backup, c.Nonce, c.Admin = r.Uint(), r.Uint(), r.Uint(), r.Uint(), readKey(r)
	return c
}
