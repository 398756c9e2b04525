package report

import "fmt"

// Import is what a copy of another system's keys has done.
type Import struct {
	Keys     uint64   `json:"keys"` // that were written, also more than once
	Bytes    uint64   `json:"bytes"`
	Revision int64    `json:"revision"` // of the other system, up to which all was copied
	Leased   uint64   `json:"leased"`   // keys of leases, which are left out
	Deleted  uint64   `json:"deleted"`  // keys that an earlier copy had written, and the other system has deleted since
	TooLarge []string `json:"too_large,omitempty"`
}

// Imported shows the result of a copy. Keys that did not fit make it an error.
func (p *Printer) Imported(i Import) error {
	if p.JSON {
		if err := p.Object(i); err != nil {
			return err
		}
	} else {
		text := fmt.Sprintf("%d keys of %s, up to revision %d", i.Keys, Bytes(i.Bytes), i.Revision)
		if i.Deleted > 0 {
			text += fmt.Sprintf("; deleted %d that the source no longer has", i.Deleted)
		}
		if i.Leased > 0 {
			text += fmt.Sprintf("; skipped %d with a lease", i.Leased)
		}
		if err := p.Line("%s", text); err != nil {
			return err
		}
	}
	if n := len(i.TooLarge); n > 0 {
		return fmt.Errorf("skipped %d keys that exceed the size limits (4 KiB per key, 1,562,624 bytes per value); the first is %s", n, Text(i.TooLarge[0]))
	}
	return nil
}

// NodeImport is what a copy of a ZooKeeper's nodes has done.
type NodeImport struct {
	Nodes     uint64   `json:"nodes"` // that were written, also more than once
	Bytes     uint64   `json:"bytes"`
	Ephemeral uint64   `json:"ephemeral"` // nodes that are left out
	Deleted   uint64   `json:"deleted"`   // nodes that the ZooKeeper does not have
	Unfit     []string `json:"unfit,omitempty"`
	// ForeignACL are nodes with an ACL of a scheme that no client can match here.
	ForeignACL []string `json:"foreign_acl,omitempty"`
}

// NodesImported shows the result of a copy. Nodes that did not fit make it an error.
func (p *Printer) NodesImported(i NodeImport) (err error) {
	if p.JSON {
		err = p.Object(i)
	} else {
		text := fmt.Sprintf("%d nodes of %s", i.Nodes, Bytes(i.Bytes))
		if i.Deleted > 0 {
			text += fmt.Sprintf("; deleted %d that the source no longer has", i.Deleted)
		}
		if i.Ephemeral > 0 {
			text += fmt.Sprintf("; skipped %d ephemeral", i.Ephemeral)
		}
		err = p.Line("%s", text)
	}
	if n := len(i.Unfit); n > 0 && err == nil {
		return fmt.Errorf("skipped %d znodes that exceed the size limits (4,000 bytes per path, 1 MiB of data); the first is %s", n, Text(i.Unfit[0]))
	}
	return err
}
