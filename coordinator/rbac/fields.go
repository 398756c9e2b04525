package rbac

import "github.com/conch-lock/conch/internal/record"

// optionalFieldsItem is an Item with fields that were added after level 3. These fields are encoded in a block at the end of the
// item's row, and separately from the item in a change; see [AppendFields].
type optionalFieldsItem interface {
	fields(c record.Codec) record.Codec
}

// encodeRow encodes a record as a stored row, including its optional fields.
func encodeRow(x Item) []byte {
	row := x.serialize(record.Encoder(nil)).Encoded()
	if x, ok := x.(optionalFieldsItem); ok {
		row = record.AppendBlock(row, x.fields(record.Encoder(nil)).Encoded())
	}
	return row
}

// AppendFields encodes the optional fields of the records that the changes write, as pairs of change index and field block. It
// appends nothing if no record has such fields.
func AppendFields(b []byte, changes []Change) []byte {
	for i, c := range changes {
		x, ok := c.Item.(optionalFieldsItem)
		if !ok || c.Remove {
			continue
		}
		if block := x.fields(record.Encoder(nil)).Encoded(); len(block) > 0 {
			b = record.AppendBlock(record.AppendUint(b, uint64(i)), block)
		}
	}
	return b
}

// ReadFields decodes the output of AppendFields into the records of the changes.
func ReadFields(r *record.Reader, changes []Change) {
	for next := uint64(0); r.Len() > 0; {
		i := r.Uint()
		if i < next || i >= uint64(len(changes)) {
			r.Fail("fields of change %d of %d, behind those of change %d", i, len(changes), next)
			return
		}
		next = i + 1
		x, ok := changes[i].Item.(optionalFieldsItem)
		if !ok || changes[i].Remove {
			r.Fail("fields of a %T", changes[i].Item)
			return
		}
		r.Block(record.FieldReader(x.fields))
	}
}
