package memorybudget

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Shortage describes a node that is low on memory to the client whose request it blocks. Only Node is required.
type Shortage struct {
	Node string
	Usage
	// The data sizes in bytes of the client's cell, by kind, and of all other cells on the node.
	Keys, History, Locks, Sessions, OtherCells uint64
	Connections                                uint64 // the number of the node's client connections
}

// consumer is something that takes memory.
type consumer struct {
	bytes        uint64 // the estimated memory
	text, remedy string
}

// maxNamedConsumers limits how many consumers a message names.
const maxNamedConsumers = 3

// Message returns the error message, which names the largest consumers of memory, and the remedy for the largest.
func (s Shortage) Message() string {
	text := fmt.Sprintf("node %s is close to its memory limit: writes that add data are rejected until memory is available.", s.Node)
	if s.Limit != 0 {
		text += fmt.Sprintf(" The node uses %s of %s.", formatMiB(s.Needed), formatMiB(s.Limit))
	}
	largest := s.largestConsumers()
	if len(largest) == 0 {
		return text + " Give the nodes more memory"
	}
	var names []string
	for _, c := range largest {
		names = append(names, c.text)
	}
	return fmt.Sprintf("%s Largest consumers: %s. Give the nodes more memory, or %s", text, strings.Join(names, ", "), largest[0].remedy)
}

// largestConsumers returns the consumers that take a noticeable part of the budget, largest first.
func (s Shortage) largestConsumers() []consumer {
	data := func(name string, size uint64, remedy string) consumer {
		const memoryPerDataByte = 2
		return consumer{memoryPerDataByte * size, fmt.Sprintf("%s (%s of data)", name, formatMiB(size)), remedy}
	}
	connections := s.Connections * ConnectionBytes
	list := []consumer{
		data("keys", s.Keys, "delete keys and then run conch kv compact"),
		data("history", s.History, "run conch kv compact"),
		data("locks and elections", s.Locks, "release locks and then run conch kv compact"),
		data("sessions and waiters", s.Sessions, "end sessions"),
		data("other cells", s.OtherCells, "move a cell to another node"),
		{connections, fmt.Sprintf("%d client connections (about %s)", s.Connections, formatMiB(connections)), "close unused clients"},
	}
	list = slices.DeleteFunc(list, func(c consumer) bool { return c.bytes <= s.percent(1) })
	slices.SortStableFunc(list, func(a, b consumer) int { return cmp.Compare(b.bytes, a.bytes) })
	return list[:min(len(list), maxNamedConsumers)]
}

func formatMiB(bytes uint64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }
