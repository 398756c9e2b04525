package report

import "fmt"

// Import is the result of an import from etcd.
type Import struct {
	Keys     uint64   `json:"keys"` // the number of key writes; a key that changed is counted again
	Bytes    uint64   `json:"bytes"`
	Revision int64    `json:"revision"` // the etcd revision up to which all changes were copied
	Leased   uint64   `json:"leased"`   // the number of keys skipped because they have a lease
	Deleted  uint64   `json:"deleted"`  // the number of previously imported keys that were deleted because etcd no longer has them
	TooLarge []string `json:"too_large,omitempty"`
}

// Imported prints the result of an import from etcd. It returns an error if keys were skipped because of their size.
func (p *Printer) Imported(i Import) error {
	if p.JSON {
		if err := p.WriteJSON(i); err != nil {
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
		return fmt.Errorf("skipped %d keys that exceed the size limits (4 KiB per key, 1,562,624 bytes per value); the first is %s",
			n, Escape(i.TooLarge[0]))
	}
	return nil
}

// NodeImport is the result of an import from ZooKeeper.
type NodeImport struct {
	Nodes     uint64   `json:"nodes"` // the number of znode writes; a znode that changed is counted again
	Bytes     uint64   `json:"bytes"`
	Ephemeral uint64   `json:"ephemeral"` // the number of ephemeral znodes, which are skipped
	Deleted   uint64   `json:"deleted"`   // the number of znodes deleted because ZooKeeper does not have them
	Skipped   []string `json:"unfit,omitempty"`
	// ForeignACL lists the znodes whose ACL uses a scheme that Conch does not support.
	ForeignACL []string `json:"foreign_acl,omitempty"`
}

// NodesImported prints the result of an import from ZooKeeper. It returns an error if znodes were skipped because of their size.
func (p *Printer) NodesImported(i NodeImport) (err error) {
	if p.JSON {
		err = p.WriteJSON(i)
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
	if n := len(i.Skipped); n > 0 && err == nil {
		return fmt.Errorf("skipped %d znodes that exceed the size limits (4,000 bytes per path, 1 MiB of data); the first is %s",
			n, Escape(i.Skipped[0]))
	}
	return err
}
