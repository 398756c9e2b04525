package machine

import (
	"math"

	"github.com/conch-lock/conch/internal/record"
)

// This file encodes the cell directory, and the directory's types that occur in commands.

// serialize encodes or decodes row 0, which holds everything except the cells.
func (d *Directory) serialize(c record.Codec) record.Codec {
	record.Uint(&c, &d.Version, &d.lastCellNumber, &d.maxDroppedLead, &d.lastAdoption, &d.NodesAt)
	codeNodes(&c, &d.Nodes)
	return c
}

// fields encodes or decodes the numbered fields of row 0.
func (d *Directory) fields(c record.Codec) record.Codec {
	if c.Field(record.DrainedNodes, len(d.Drained) > 0) {
		for i := range record.List(&c, &d.Drained) {
			record.Uint(&c, &d.Drained[i])
		}
	}
	if c.Field(record.FormerVoters, len(d.FormerVoters) > 0) {
		record.Uint(&c, &d.VoterTarget)
		codeNames(&c, &d.FormerVoters)
	}
	return c
}

// serialize encodes or decodes the row of a cell. Number is the row's key instead.
func (c *CellRow) serialize(codec record.Codec) record.Codec {
	record.String(&codec, &c.Name)
	record.Bool(&codec, &c.Ended)
	record.Uint(&codec, &c.Changed)
	codeIncarnation(&codec, &c.LastIncarnation)
	record.Uint(&codec, &c.Quorum, &c.Adoptions)
	c.Administrator.serialize(&codec)
	codeNames(&codec, &c.On)
	for _, seats := range [...]*[]Seat{&c.Wanted, &c.Leaving, &c.Left, &c.First} {
		codeSeats(&codec, seats)
	}
	record.Byte(&codec, &c.Level)
	record.Byte(&codec, &c.Mode)
	record.Int(&codec, &c.CreatedMillis)
	record.Uint(&codec, &c.CellIncarnation)
	record.Uint(&codec, &c.Settings.QuotaBytes)
	record.Uint(&codec, &c.Settings.KeepRevisions)
	record.Uint(&codec, &c.Settings.KeepMillis)
	record.Uint(&codec, &c.Above, &c.Lead, &c.Backup, &c.Nonce)
	c.Admin.serialize(&codec)
	c.codeBlock(&codec)
	return codec
}

func (c *CellRow) encoded() []byte { return c.serialize(record.Encoder(nil)).Encoded() }

func codeNodes(c *record.Codec, nodes *[]Node) {
	for i := range record.List(c, nodes) {
		n := &(*nodes)[i]
		record.Uint(c, &n.ID)
		record.String(c, &n.Name)
		record.Bool(c, &n.Voter)
	}
}

func codeSeats(c *record.Codec, seats *[]Seat) {
	for i := range record.List(c, seats) {
		s := &(*seats)[i]
		record.Uint(c, &s.Node)
		record.String(c, &s.Name)
		codeIncarnation(c, &s.Incarnation)
	}
}

func codeNames(c *record.Codec, names *[]string) {
	for i := range record.List(c, names) {
		record.String(c, &(*names)[i])
	}
}

func codeIncarnation(c *record.Codec, incarnation *uint16) {
	n := uint64(*incarnation)
	record.Uint(c, &n)
	if n > math.MaxUint16 {
		c.Fail("stay %d: at most %d is allowed", n, math.MaxUint16)
	}
	if c.Decoding() {
		*incarnation = uint16(n)
	}
}

func (k *Key) serialize(c *record.Codec) {
	record.String(c, &k.ID)
	if k.ID != "" {
		record.Array(c, k.Hash[:])
	}
}
