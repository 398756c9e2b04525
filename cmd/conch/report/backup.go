package report

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/backup"
	"github.com/conch-lock/conch/coordinator"
)

// BackupSaved prints the confirmation of a saved backup.
func (p *Printer) BackupSaved(b backup.Backup) error {
	if p.JSON {
		return p.WriteJSON(b)
	}
	name := b.File
	if name == "" {
		name = "a backup"
	}
	if b.AllCells {
		var saved []string
		for _, c := range b.Cells {
			if !c.Missing {
				saved = append(saved, c.Name)
			}
		}
		return p.Line("saved %s: %s (%s), %s",
			Escape(name), Count(len(saved), "cell"), Escape(strings.Join(saved, ", ")), Bytes(uint64(b.Bytes)))
	}
	return p.Line("saved %s: revision %d, %s", Escape(name), b.Revision, Bytes(uint64(b.Bytes)))
}

// Backups prints a table of backups, followed by their problems.
func (p *Printer) Backups(list []backup.Entry) error {
	if p.JSON {
		for _, b := range list {
			if err := p.WriteJSON(b); err != nil {
				return err
			}
		}
		return nil
	}
	var rows [][]string
	for _, b := range list {
		var notes []string
		if b.BeforeLoss {
			notes = append(notes, "before a loss")
		}
		if len(b.MissingCells) > 0 {
			notes = append(notes, "lacks "+strings.Join(b.MissingCells, ","))
		}
		if b.Problem != "" {
			notes = append(notes, "unreadable")
		}
		saved := ""
		if !b.Time.IsZero() {
			saved = b.Time.In(p.Zone).Format(time.RFC3339)
		}
		rows = append(rows, []string{
			saved, Escape(b.Cluster), Escape(strings.Join(b.Cells, ",")), Bytes(uint64(b.Bytes)),
			Escape(b.File), Escape(strings.Join(notes, "; ")),
		})
	}
	t := p.newTextReport()
	t.addTable("", []string{"TIME", "CLUSTER", "CELLS", "SIZE", "FILE", "NOTE"}, rows)
	for _, b := range list {
		if b.Problem != "" {
			t.addLine("%s", SingleLine(b.Problem))
		}
	}
	return t.write()
}

// Backup prints a summary of the backup of one cell. omitted lists the cluster's other cells.
func (p *Printer) Backup(b *coordinator.Backup, omitted []string) error {
	if p.JSON {
		return p.WriteJSON(struct {
			*coordinator.Backup
			OmittedCells []string `json:"omitted_cells,omitempty"`
		}{b, omitted})
	}
	t := p.newTextReport()
	if len(omitted) == 0 {
		t.addLine("the backup is complete and valid")
	} else {
		t.addLine("the backup is valid, but has only the cell %s", b.Cell)
	}
	from := b.Node
	if b.Stale {
		from += ", without a leader: the latest writes may be missing"
	}
	t.addFields([][]string{
		{"time", b.Time.In(p.Zone).Format(time.RFC3339)},
		{"cluster", b.Cluster + ", cell " + b.Cell},
		{"node", from},
		{"log", fmt.Sprintf("term %d, index %d", b.Term, b.Index)},
		{"revision", strconv.FormatUint(b.Revision, 10)},
		{"token", strconv.FormatUint(b.Token, 10)},
		{"data", Bytes(uint64(b.StateBytes))},
		{"keys", intOrBlank(b.Keys)},
		{"sessions", intOrBlank(b.Sessions)},
		{"locks", intOrBlank(b.Locks)},
		{"waiters", intOrBlank(b.Waiters)},
		{"elections", intOrBlank(b.Elections)},
	})
	if len(omitted) > 0 {
		t.addLine("the backup leaves out the cells %s: to include them, run conch snapshot save without --cell", strings.Join(omitted, ", "))
	}
	return t.write()
}

// CellProblem says why a cluster backup lacks a cell, or has only a stale copy.
func CellProblem(c backup.Cell) string {
	if c.Missing {
		return "cell " + c.Name + " is missing (" + c.Problem + ")"
	}
	return "cell " + c.Name + " was saved from a replica that may lack the latest writes (" + c.Problem + ")"
}

// ClusterBackup prints a summary of a backup of all cells. loaded describes the manifest's cells that are not missing, with
// `default` first.
func (p *Printer) ClusterBackup(loaded []*coordinator.Backup, manifest []backup.Cell) error {
	type cell struct {
		Name string `json:"name"`
		*coordinator.Backup
		Missing bool   `json:"missing"`
		Problem string `json:"problem,omitempty"`
	}
	var cells []cell
	var rows [][]string
	verdict, rest := "the backup is complete and valid", loaded
	for _, c := range manifest {
		if c.Missing {
			verdict = "the backup is valid, but cells are missing"
			cells = append(cells, cell{c.Name, nil, true, c.Problem})
			rows = append(rows, []string{c.Name, "missing", "", "", "", "", "", ""})
			continue
		}
		b, state := rest[0], "current"
		rest = rest[1:]
		if b.Stale {
			state = "stale"
		}
		cells = append(cells, cell{c.Name, b, false, c.Problem})
		rows = append(rows, []string{
			c.Name, state, b.Node, strconv.FormatUint(b.Revision, 10), Bytes(uint64(b.StateBytes)),
			strconv.Itoa(b.Keys), strconv.Itoa(b.Sessions), strconv.Itoa(b.Locks),
		})
	}
	first := loaded[0]
	if p.JSON {
		return p.WriteJSON(struct {
			*coordinator.Backup
			AllCells bool   `json:"all_cells"`
			Cells    []cell `json:"cells"`
		}{first, true, cells})
	}
	t := p.newTextReport()
	t.addLine("%s", verdict)
	t.addFields([][]string{
		{"time", first.Time.In(p.Zone).Format(time.RFC3339)}, {"cluster", first.Cluster + ", " + Count(len(manifest), "cell")},
	})
	t.addTable("  ", []string{"CELL", "COPY", "NODE", "REVISION", "DATA", "KEYS", "SESSIONS", "LOCKS"}, rows)
	return t.write()
}
