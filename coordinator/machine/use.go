package machine

import (
	"fmt"

	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
)

// HourOf returns the beginning of the hour of a wall time, both in milliseconds since 1970. The state has the use of an
// access token by the hour, so that a token in steady use costs one write an hour.
func HourOf(millis int64) int64 { return millis - millis%(3600*1000) }

// Use says when and from where an access token was used.
type Use struct {
	Millis  int64  // the beginning of the hour
	Address string // of the first client in that hour, without its port
}

// Used records that clients of a node use access tokens.
type Used struct {
	repeatable
	Tokens []UsedToken
}

// UsedToken is an access token and where it was used.
type UsedToken struct{ ID, Address string }

// MaxUsed is how many tokens one command may have.
const MaxUsed = 256

// Access implements [Op].
func (*Used) Access() Access { return toAdminister() }

func (*Used) kind() byte    { return kindUsed }
func (*Used) level() Level  { return 3 }
func (*Used) audited() bool { return false }

func (o *Used) code(c record.Codec) record.Codec {
	for i := range record.ListUpTo(&c, &o.Tokens, MaxUsed, "%d access tokens") {
		record.String(&c, &o.Tokens[i].ID, &o.Tokens[i].Address)
	}
	return c
}

func (o *Used) check() error {
	if n := len(o.Tokens); n < 1 || n > MaxUsed {
		return fmt.Errorf("the use of %d access tokens: 1 to %d are allowed", n, MaxUsed)
	}
	for _, x := range o.Tokens {
		if len(x.ID) > rights.MaxCredential || len(x.Address) > MaxAddress {
			return fmt.Errorf("an access token with an id of %d bytes, used at an address of %d: at most %d and %d are allowed",
				len(x.ID), len(x.Address), rights.MaxCredential, MaxAddress)
		}
	}
	return nil
}

func (o *Used) apply(m *Machine) Reply {
	now := HourOf(m.millis)
	for _, x := range o.Tokens {
		if m.rights.Credential(x.ID) == nil || m.LastUse(x.ID).Millis == now { // revoked, or another node was first
			continue
		}
		m.row = (&Use{now, x.Address}).code(record.Encoder(m.row[:0])).Encoded()
		m.tx.Set(tableUse, []byte(x.ID), m.row)
	}
	return Reply{}
}

// LastUse returns the last use of an access token; zero: there was none.
func (a *authority) LastUse(id string) Use {
	row, ok := a.store.Row(tableUse, []byte(id))
	if !ok {
		return Use{}
	}
	u, err := readUse(row)
	if err != nil {
		panic("machine: " + err.Error()) // it was checked when it was loaded
	}
	return u
}

func (u *Use) code(c record.Codec) record.Codec {
	record.Int(&c, &u.Millis)
	record.String(&c, &u.Address)
	return c
}

func readUse(row string) (u Use, err error) {
	r := record.NewReader([]byte(row))
	u.code(record.Decoder(r))
	return u, r.Done()
}

// checkUses verifies that the uses can be read, and are those of access tokens that are there.
func (a *authority) checkUses() (err error) {
	a.store.Rows(tableUse, nil, func(id, row string) bool {
		if _, err = readUse(row); err == nil && a.rights.Credential(id) == nil {
			err = fmt.Errorf("the use of access token %q, which is gone", id)
		}
		return err == nil
	})
	return err
}
