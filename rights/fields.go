package rights

import "github.com/conch-lock/conch/record"

// fielded is a record with fields that are newer than level 3. They are in a block at the end of its row, and in
// a change beside it, see [AppendFields].
type fielded interface {
	fields(c record.Codec) record.Codec
}

// rowOf encodes a record as the table keeps it.
func rowOf(x Item) []byte {
	row := x.code(record.Encoder(nil)).Encoded()
	if x, ok := x.(fielded); ok {
		row = record.AppendBlock(row, x.fields(record.Encoder(nil)).Encoded())
	}
	return row
}

// AppendFields encodes the numbered fields of the records that changes set: the place of each change, and its
// block. It appends nothing if there are none.
func AppendFields(b []byte, changes []Change) []byte {
	for i, c := range changes {
		x, ok := c.Item.(fielded)
		if !ok || c.Remove {
			continue
		}
		if block := x.fields(record.Encoder(nil)).Encoded(); len(block) > 0 {
			b = record.AppendBlock(record.AppendUint(b, uint64(i)), block)
		}
	}
	return b
}

// ReadFields reads what AppendFields wrote into the records of the changes.
func ReadFields(r *record.Reader, changes []Change) {
	for next := uint64(0); r.Len() > 0; {
		i := r.Uint()
		if i < next || i >= uint64(len(changes)) {
			r.Fail("fields of change %d of %d, behind those of change %d", i, len(changes), next)
			return
		}
		next = i + 1
		x, ok := changes[i].Item.(fielded)
		if !ok || changes[i].Remove {
			r.Fail("fields of a %T", changes[i].Item)
			return
		}
		r.Block(record.FieldReader(x.fields))
	}
}
