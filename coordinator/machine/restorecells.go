package machine

import (
	"fmt"
	"hash/crc64"

	"github.com/conch-lock/conch/coordinator/store"
)

// SavedCell is what the directory needs to know about a cell's backup when a whole cluster is restored.
type SavedCell struct {
	// Row is the cell's row in the backup of `default`, from before [Machine.Renew].
	Row *CellRow
	// Backup identifies the file with the cell's state on the restored node: see [Origin].
	Backup   uint64
	Level    Level
	Settings store.Settings
	// Above is a number that the cell's counters must reach: see [Machine.MinCounterAfterRestore].
	Above uint64
	// Adopt is true if the cell has yet to accept the Administrator of its row.
	Adopt bool
}

// RestoreCells lists the cells of a cluster backup in the state of `default`, directly after [Machine.Renew] has ended them. Each
// cell begins on the restored node alone, like a cell that is created from a backup. Its row keeps its placement, so the cell
// moves to its nodes as they join. RestoreCells returns the new rows, in the order of saved.
func (m *Machine) RestoreCells(node Node, saved []SavedCell) ([]*CellRow, error) {
	if m.cells.lastCellNumber+uint64(len(saved)) > maxCellNumber {
		return nil, fmt.Errorf("cannot restore %d cells: the cluster has used %d of %d cell numbers",
			len(saved), m.cells.lastCellNumber, maxCellNumber)
	}
	m.Begin()
	for _, s := range saved {
		m.raiseLevel(s.Level) // the level may have risen during the backup
	}
	var rows []*CellRow
	m.directoryState.edit(func(next *Directory) {
		next.Nodes, next.NodesAt = []Node{node}, m.index
		for _, s := range saved {
			next.lastCellNumber++
			rows = append(rows, m.restoredRow(next.lastCellNumber, node, s))
		}
		next.Cells = append(next.Cells, rows...)
	})
	m.flushRows()
	m.Commit()
	m.out, m.committedChanges = Output{}, nil
	return rows, nil
}

// restoredRow returns the row of a restored cell. The row has no authentication mode or administrator of its own, so the cell
// keeps the mode and administrator of its backup.
func (m *Machine) restoredRow(number uint64, node Node, s SavedCell) *CellRow {
	c := &CellRow{Number: number, Name: s.Row.Name, On: s.Row.On, Quorum: 1}
	seat := c.newSeat(node.ID, node.Name)
	c.Wanted = []Seat{seat}
	c.Origin = Origin{
		First: []Seat{seat}, CreatedMillis: m.wallMillis, CellIncarnation: max(crc64.Update(m.logChecksum, crcTable, m.rowKey(number)), 1),
		Level: m.level, Settings: s.Settings, Backup: s.Backup,
	}
	if Watermark(m.maxWallMillis) != 0 {
		c.beginAtWatermark(m.maxWallMillis, s.Row.Lead, s.Above)
	} else {
		c.beginAboveEarlierCells(m.maxWallMillis, s.Row.Lead, s.Above)
	}
	if s.Adopt {
		c.Administrator, c.Adoptions = s.Row.Administrator, 1
	}
	return c
}
