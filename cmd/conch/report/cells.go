package report

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/sdk"
)

// Cells lists the cells of the cluster, and below them what is wrong.
func (p *Printer) Cells(list []sdk.Cell) error {
	if p.JSON {
		for _, c := range list {
			if err := p.Object(c); err != nil {
				return err
			}
		}
		return nil
	}
	var rows [][]string
	for _, c := range list {
		nodes := strings.Join(c.Nodes, ",")
		if len(c.Leaving) > 0 {
			nodes += " (leaving " + strings.Join(c.Leaving, ",") + ")"
		}
		rows = append(rows, []string{
			Text(c.Name), Text(c.Leader), Text(nodes), strconv.FormatUint(c.Sessions, 10), strconv.FormatUint(c.Locks, 10),
			Bytes(c.StateBytes) + " of " + Bytes(c.QuotaBytes), Text(string(c.Rights)),
		})
	}
	t := p.page()
	t.table("", []string{"CELL", "LEADER", "NODES", "SESSIONS", "LOCKS", "DATA", "AUTH"}, rows)
	for _, c := range list {
		if c.Problem != "" {
			t.line("%s: %s", Text(c.Name), Line(c.Problem))
		}
	}
	return t.write()
}

// doors names the nodes if they show clients of other systems different cells: the same client would then see other keys at each.
func (t *page) doors(s sdk.Status) {
	nodes := map[string][]string{}
	for _, n := range s.Nodes {
		if n.State != "" {
			nodes[n.Doors] = append(nodes[n.Doors], n.Name)
		}
	}
	if len(nodes) < 2 {
		return
	}
	t.line("the nodes enable different compatible APIs; start all nodes with the same settings:")
	for _, doors := range slices.Sorted(maps.Keys(nodes)) {
		slices.Sort(nodes[doors])
		has := doors
		if has == "" {
			has = "the defaults"
		}
		t.line("  %s: %s", Text(strings.Join(nodes[doors], ", ")), Text(has))
	}
}
