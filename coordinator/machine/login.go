package machine

import (
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
)

// Login makes an access token for an identity whose password a node has checked, or extends the life
// of a token that is in use.
type Login struct {
	repeatable
	rights.Login
}

// Access implements [Op].
func (*Login) Access() Access { return toAdminister() }

func (*Login) kind() byte      { return kindLogin }
func (*Login) level() Level    { return 3 }
func (o *Login) audited() bool { return o.Identity != "" }

func (o *Login) append(b []byte) []byte {
	b = record.AppendString(record.AppendString(b, o.ID), o.Identity)
	return append(append(b, o.Hash[:]...), o.Salt[:]...)
}

func (o *Login) read(r *record.Reader) {
	o.ID, o.Identity = r.String(), r.String()
	for _, b := range [][]byte{o.Hash[:], o.Salt[:]} {
		for i := range b {
			b[i] = r.Byte()
		}
	}
}

func (o *Login) check() error { return o.Login.Check() }

func (o *Login) apply(m *Machine) Reply {
	p := m.replaceRights(m.rights.Login(m.moment(), o.Login))
	if p.Code == OK && o.Identity != "" && m.rights.Administers(o.Identity) {
		m.audit.add(AuditEvent{Action: ActionLogin, Kind: rights.Identities, Name: "credential " + o.ID, Owner: o.Identity})
	}
	return p
}
