package app

const (
	// LongFlag is the flag that adds the full description and all global flags to --help.
	LongFlag = "long"
	// HelpWidth is the column at which flag descriptions wrap.
	HelpWidth = 120
)
