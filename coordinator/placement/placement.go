package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/health"
)

// defaultReplicas is the number of nodes that are chosen for a new cell.
const defaultReplicas = 3

// chooseNodes returns the sorted nodes for a new cell whose request names none. It returns nil if the cell should follow the voters
// of the default cell.
func (k Cluster) chooseNodes(cell string, force bool) (on []string, e *api.Error) {
	zones := health.ZonesOf(k.Nodes)
	admitted := slices.DeleteFunc(slices.Clone(k.Nodes), func(n *api.NodeStatus) bool { return !zones.Admits(n.GetName()) })
	fleet := slices.ContainsFunc(admitted, func(n *api.NodeStatus) bool {
		return n.GetLearner() && n.GetHealthy() && !n.GetAwaitsVote() && !k.Directory.IsDrained(n.GetName())
	})
	avoidsVoter := len(k.drainedAmong(k.voters())) > 0 && len(admitted) > 1 // a cluster's only node cannot be retired
	if !fleet && !avoidsVoter {
		return nil, nil
	}
	candidates := k.leastLoadedNodes(zones, nil)
	if want := min(defaultReplicas, len(admitted)); len(candidates) < want {
		return nil, rejectf("only %d nodes are healthy%s, but a new cell needs %d: start the other nodes, or choose nodes with --on",
			len(candidates), k.excludedNote(zones), want)
	}
	for len(on) < defaultReplicas && len(candidates) > 0 {
		best := k.rankByZone(zones, candidates, on)[0]
		on = append(on, best)
		candidates = slices.DeleteFunc(candidates, func(name string) bool { return name == best })
	}
	slices.Sort(on)
	if critical := zones.AvoidablyCritical(on); len(critical) > 0 && !force {
		return nil, k.criticalZoneError(zones, cell, on, critical[0])
	}
	return on, nil
}

// chooseReplacement returns the node that takes over a cell's replica from the node from.
func (k Cluster) chooseReplacement(c *machine.CellRow, from string, force bool) (string, *api.Error) {
	zones, current := health.ZonesOf(k.Nodes), machine.SeatNodeNames(c.Wanted)
	staying := slices.DeleteFunc(slices.Clone(current), func(name string) bool { return name == from })
	candidates := k.rankByZone(zones, k.leastLoadedNodes(zones, current), staying)
	if len(candidates) == 0 {
		return "", rejectf("no other healthy node can host cell %s%s: add one with conch members add --learner, or use fewer nodes: %s",
			c.Name, k.excludedNote(zones), moveCommand(c.Name))
	}
	if !force {
		alreadyCritical := zones.Critical(current)
		withNode := func(to string) []string { return slices.Sorted(slices.Values(append(slices.Clone(staying), to))) }
		newlyCritical := func(to string) []string {
			return slices.DeleteFunc(zones.AvoidablyCritical(withNode(to)), func(zone string) bool {
				return slices.Contains(alreadyCritical, zone)
			})
		}
		best := candidates[0]
		candidates = slices.DeleteFunc(candidates, func(to string) bool { return len(newlyCritical(to)) > 0 })
		if len(candidates) == 0 {
			return "", k.criticalZoneError(zones, c.Name, withNode(best), newlyCritical(best)[0])
		}
	}
	// If no node has enough disk space, choose the first, which checkTargets then rejects with an explanation.
	return candidates[max(0, slices.IndexFunc(candidates, func(name string) bool { return k.checkDisk(name, c) == nil }))], nil
}

// leastLoadedNodes returns the healthy nodes that may receive cells and are not excluded, sorted by their number of cells, fewest
// first. Being a voter of the default cell counts as one cell.
func (k Cluster) leastLoadedNodes(zones health.Zones, exclude []string) (names []string) {
	cells := map[string]int{}
	for _, c := range k.Cells.GetCells() {
		for _, name := range c.GetNodes() {
			cells[name]++
		}
	}
	for _, n := range k.Nodes {
		name := n.GetName()
		if n.GetHealthy() && !k.Directory.IsDrained(name) && zones.Admits(name) && !slices.Contains(exclude, name) &&
			!slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(cells[a], cells[b]), cmp.Compare(a, b)) })
	return names
}

// rankByZone returns the candidates sorted by how many of the placed replicas are in their zone, fewest first, and otherwise in
// their given order. With two zones, one zone must hold a quorum. A tie then goes to the zone that the default cell depends on, so
// that the loss of the other zone stops no cell.
func (k Cluster) rankByZone(zones health.Zones, candidates, placed []string) []string {
	var primary []string
	if !zones.CanTolerateLoss() {
		primary = zones.Critical(k.voters())
	}
	rank := func(node string) int {
		zone := zones.Of(node)
		if slices.Contains(primary, zone) {
			return 2 * zones.Count(zone, placed)
		}
		return 2*zones.Count(zone, placed) + 1
	}
	return slices.SortedStableFunc(slices.Values(candidates), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
}

func (k Cluster) criticalZoneError(zones health.Zones, cell string, on []string, zone string) *api.Error {
	return rejectf("cell %s would run on %s, and lose quorum without zone %s: no healthy node is free in another zone%s; start or add one, or use --force",
		cell, strings.Join(on, ", "), zone, k.excludedNote(zones))
}

// excludedNote names the nodes that receive no cells, for an error message. It is empty if there are none.
func (k Cluster) excludedNote(zones health.Zones) string {
	var drained, outside, groups []string
	for _, n := range k.Directory.Nodes {
		if slices.Contains(k.Directory.Drained, n.ID) {
			drained = append(drained, n.Name)
		}
	}
	for _, n := range k.Nodes {
		if !zones.Admits(n.GetName()) && !slices.Contains(drained, n.GetName()) {
			outside = append(outside, n.GetName())
		}
	}
	if len(drained) > 0 {
		groups = append(groups, "the drained nodes: "+strings.Join(slices.Sorted(slices.Values(drained)), ", "))
	}
	if len(outside) > 0 {
		groups = append(groups, "the nodes outside the voters' zones: "+strings.Join(slices.Sorted(slices.Values(outside)), ", "))
	}
	if len(groups) == 0 {
		return ""
	}
	return " (not counting " + strings.Join(groups, ", and ") + ")"
}
