package main

import (
	"fmt"
	"slices"
)

// rate is what was measured of a kind of work.
type rate struct {
	name   string
	second float64 // operations
	cpu    float64 // microseconds of the servers for each
}

// table has the rates of all rounds.
type table struct {
	systems []system
	names   []string
	rates   map[[2]string][]rate // by system and name
}

func newTable(systems []system) *table {
	return &table{systems: systems, rates: map[[2]string][]rate{}}
}

func (t *table) add(system string, rates []rate) {
	for _, r := range rates {
		if !slices.Contains(t.names, r.name) {
			t.names = append(t.names, r.name)
		}
		at := [2]string{system, r.name}
		t.rates[at] = append(t.rates[at], r)
	}
}

func (t *table) print() {
	fmt.Printf("%-24s", "")
	for _, s := range t.systems {
		fmt.Printf(" %9s %9s", s.name+" 1/s", "µs each")
	}
	fmt.Println()
	for _, name := range t.names {
		fmt.Printf("%-24s", name)
		for _, s := range t.systems {
			rates := t.rates[[2]string{s.name, name}]
			fmt.Printf(" %9.0f %9.0f", median(rates, func(r rate) float64 { return r.second }), median(rates, func(r rate) float64 { return r.cpu }))
		}
		fmt.Println()
	}
}

func median(rates []rate, of func(rate) float64) float64 {
	list := make([]float64, len(rates))
	for i, r := range rates {
		list[i] = of(r)
	}
	slices.Sort(list)
	return (list[(len(list)-1)/2] + list[len(list)/2]) / 2
}
