package coordinator

import (
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/coordinator/peers"
)

// cellFailed is the one metric that `default` lacks: its failure ends the node.
const cellFailed = "conch_cell_failed"

// cellsCollector shows the other cells of a node: what `default` has of its consensus, log and state, with the label cell. It
// describes nothing beforehand, since the registry would then refuse the same names with further labels.
type cellsCollector struct {
	cells *cells
	descs map[string]*prometheus.Desc

	mu    sync.Mutex
	known map[*cellServer]*collector // of the cells that ran at the last scrape
}

func newCellsCollector(cs *cells) *cellsCollector {
	c := &cellsCollector{cells: cs, descs: map[string]*prometheus.Desc{
		cellFailed: prometheus.NewDesc(cellFailed, "1 if the cell has failed on this node; conch cells ls shows the reason.", []string{"cell"}, nil),
	}}
	for _, g := range gauges {
		if !strings.HasPrefix(g.name, "conch_memory_") { // that is the node's
			c.descs[g.name] = prometheus.NewDesc(g.name, g.help, append(slices.Clone(g.labels), "cell"), nil)
		}
	}
	return c
}

// Describe implements prometheus.Collector.
func (*cellsCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector. A cell whose loop hangs holds up no other one.
func (c *cellsCollector) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var wg sync.WaitGroup
	known := map[*cellServer]*collector{}
	for name, r := range c.cells.replicas() {
		put := func(metric string, v float64, labels ...string) {
			if desc := c.descs[metric]; desc != nil {
				ch <- prometheus.MustNewConstMetric(desc, valueType(metric), v, append(labels, name)...)
			}
		}
		if put(cellFailed, oneIf(r.problem != "")); r.running == nil {
			continue
		}
		of := c.known[r.server]
		if of == nil {
			of = &collector{cell: r.server}
		}
		known[r.server] = of
		wg.Go(func() { of.ofCell(put) })
	}
	wg.Wait()
	c.known = known
}

// ofCell shows what belongs to a cell, and not to the node.
func (c *collector) ofCell(put putFunc) {
	for _, state := range peers.States() {
		put("conch_node_state", oneIf(state == c.cell.health()), string(state))
	}
	c.raft(put)
	c.loop(put)
	c.jobs(put)
}

func valueType(name string) prometheus.ValueType {
	if strings.HasSuffix(name, "_total") {
		return prometheus.CounterValue
	}
	return prometheus.GaugeValue
}
