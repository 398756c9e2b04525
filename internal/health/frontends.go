package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// disabled is the cell of a frontend that is switched off.
const disabled = "none"

// FrontendNames lists the frontends whose cell is a setting of the node.
func FrontendNames() []string { return []string{"etcd", "zookeeper", "redis", "consul"} }

// FrontendCell returns the cell that a frontend serves on a node, or "" if the frontend is disabled. settings are the node's non-default
// settings as in [api.NodeStatus], such as "etcd-cell=billing redis-cell=default".
func FrontendCell(settings, frontend string) string {
	cell := ""
	if frontend == "etcd" {
		cell = DefaultCell
	}
	for setting := range strings.FieldsSeq(settings) {
		if value, ok := strings.CutPrefix(setting, frontend+"-cell="); ok {
			cell = value
		}
	}
	if cell == disabled {
		return ""
	}
	return cell
}

// frontendProblems names the frontends that show different data on different nodes, or whose cell does not exist.
func (r *Report) frontendProblems() (list []*api.Look) {
	for _, frontend := range FrontendNames() {
		nodes := map[string][]string{} // by cell
		for _, n := range r.status.GetNodes() {
			if n.GetState() != "" { // otherwise the settings are unknown or outdated
				cell := FrontendCell(n.GetDoors(), frontend)
				nodes[cell] = append(nodes[cell], n.GetName())
			}
		}
		var settings []string
		for _, cell := range slices.Sorted(maps.Keys(nodes)) {
			on := strings.Join(slices.Sorted(slices.Values(nodes[cell])), ", ")
			if cell == "" {
				settings = append(settings, disabled+" on "+on)
				continue
			}
			settings = append(settings, cell+" on "+on)
			if r.Cell(cell) == nil {
				list = append(list, &api.Look{What: KindFrontend, Name: frontend, Cell: cell, Text: fmt.Sprintf(
					"--%s-cell on %s names the cell %s, which does not exist: correct the setting, or run %s",
					frontend, on, cell, shellcmd.Format("conch cells create %s", cell))})
			}
		}
		if len(settings) > 1 {
			list = append(list, &api.Look{What: KindFrontend, Name: frontend, Text: fmt.Sprintf(
				"the nodes disagree about --%s-cell (%s): start all nodes with the same setting", frontend, strings.Join(settings, "; "))})
		}
	}
	return list
}
