package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// minTolerantZones is the smallest number of zones over which a cell can be spread so that it survives the loss of any one.
const minTolerantZones = 3

// Zones describes where the nodes run. In the zero value, which stands for a cluster that does not use zones, no node has a zone.
type Zones struct {
	byNode map[string]string // the zone of each node, by node name; "" if the node has none
	voting []string          // the zones of the voters, without duplicates
}

// ZonesOf returns the zones of a cell's members, or the zero value unless all voters have a zone.
func ZonesOf(nodes []*api.NodeStatus) Zones {
	z := Zones{byNode: map[string]string{}}
	for _, n := range nodes {
		if _, seen := z.byNode[n.GetName()]; !seen || !n.GetLearner() { // a voter and its replacement have the same name
			z.byNode[n.GetName()] = n.GetZone()
		}
		if !n.GetLearner() && !slices.Contains(z.voting, n.GetZone()) {
			z.voting = append(z.voting, n.GetZone())
		}
	}
	if slices.Contains(z.voting, "") {
		return Zones{}
	}
	return z
}

// InUse reports whether all voters have a zone.
func (z Zones) InUse() bool { return len(z.voting) > 0 }

// Of returns the zone of a node, or "".
func (z Zones) Of(node string) string { return z.byNode[node] }

// Admits reports whether a cell may be placed on a node that no request has named. A zone without a voter is a recovery site, and
// gets no such replica.
func (z Zones) Admits(node string) bool { return !z.InUse() || slices.Contains(z.voting, z.Of(node)) }

// CanTolerateLoss reports whether the voters are in enough zones that a cell can survive the loss of any one zone.
func (z Zones) CanTolerateLoss() bool { return len(z.voting) >= minTolerantZones }

// Count returns how many of the nodes are in a zone.
func (z Zones) Count(zone string, nodes []string) (count int) {
	for _, node := range nodes {
		if z.Of(node) == zone {
			count++
		}
	}
	return count
}

// Critical returns the sorted zones without which a cell on the given nodes has no quorum.
func (z Zones) Critical(voters []string) (zones []string) {
	for _, node := range voters {
		zone := z.Of(node)
		if zone != "" && !slices.Contains(zones, zone) && !isMajority(len(voters)-z.Count(zone, voters), len(voters)) {
			zones = append(zones, zone)
		}
	}
	slices.Sort(zones)
	return zones
}

// AvoidablyCritical is like [Zones.Critical], but returns nothing if there are too few zones or voters for any placement to help.
func (z Zones) AvoidablyCritical(voters []string) []string {
	if !z.CanTolerateLoss() || len(voters) < MinTolerantVoters {
		return nil
	}
	return z.Critical(voters)
}

// CriticalZones returns the zones whose loss would stop one of the cells, sorted by zone. Only the names and nodes of the cells are read.
func (z Zones) CriticalZones(cells []*api.CellInfo) (list []*api.CriticalZone) {
	stopped := map[string][]string{}
	for _, c := range cells {
		for _, zone := range z.Critical(c.GetNodes()) {
			stopped[zone] = append(stopped[zone], c.GetName())
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(stopped)) {
		list = append(list, &api.CriticalZone{Zone: zone, Cells: stopped[zone]})
	}
	return list
}

// zoneProblems names the cells that would lose quorum with one zone, and the cells for which that is unknown.
func (r *Report) zoneProblems() (list []*api.Look) {
	z := ZonesOf(r.status.GetNodes())
	if !z.InUse() {
		return nil
	}
	for _, c := range r.Cells {
		for _, node := range c.assignedNodes {
			if z.Of(node) == "" {
				list = append(list, &api.Look{What: KindZone, Name: node, Cell: c.Name, Text: fmt.Sprintf(
					"cell %s runs on %s, which has no known zone: start %[2]s with --zone", c.Name, node)})
			}
		}
		for _, zone := range z.AvoidablyCritical(c.assignedNodes) {
			list = append(list, &api.Look{What: KindZone, Name: zone, Cell: c.Name, Text: c.describeCriticalZone(z, zone)})
		}
	}
	return list
}

// describeCriticalZone says which of the cell's voters share a zone, and how to spread them.
func (c *Cell) describeCriticalZone(z Zones, zone string) string {
	inside := slices.DeleteFunc(slices.Clone(c.assignedNodes), func(node string) bool { return z.Of(node) != zone })
	slices.Sort(inside)
	remedy := "run " + shellcmd.Format("conch cells move %s %s", c.Name, inside[len(inside)-1])
	switch voters, zones := len(c.assignedNodes), len(z.voting); {
	case c.Name == DefaultCell || c.follows:
		remedy = "add voters in other zones, or remove one there, with conch members"
	case !isMajority(voters-(voters+zones-1)/zones, voters): // even the most even spread fails, as with four voters in three zones
		remedy = "choose three or five nodes with " + shellcmd.Format("conch cells move %s --on=NODES", c.Name)
	}
	return fmt.Sprintf("cell %s would lose quorum without zone %s, which has %d of its %d voters (%s): %s",
		c.Name, zone, len(inside), len(c.assignedNodes), strings.Join(inside, ", "), remedy)
}
