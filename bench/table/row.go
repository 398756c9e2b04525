package table

// Better says whether higher or lower values are better.
type Better string

// The values of [Better].
const (
	More Better = "more"
	Less Better = "less"
)

// Row identifies a measured quantity, which is one row of the table.
type Row struct {
	Kind    string `json:"kind"`    // the workload's name in the flag -work
	Work    string `json:"work"`    // what was done, such as "own lock, 64 clients"
	Measure string `json:"measure"` // what was measured, such as "acquire, median"
	Unit    string `json:"unit"`    // the unit of the values, or empty for a plain number
	Better  Better `json:"better"`
	// EachRound lists the value of every round below the Markdown table, because the worst round matters.
	EachRound bool `json:"-"`
}

// Sample is one value of one round.
type Sample struct {
	Row   Row
	Value float64
	Text  string // if set, the table shows Text, such as "2+1", instead of Value and its ratio
}
