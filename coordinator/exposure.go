package coordinator

// Exposure says which clients a node serves in a cell that does not enforce authentication.
type Exposure int

const (
	// ExposureOpen serves every client.
	ExposureOpen Exposure = iota
	// ExposureOwnMachine serves only the Unix socket in the data directory, and clients on the node's own machine.
	ExposureOwnMachine
	// ExposureSocket serves only the Unix socket in the data directory. The leader of a cell without an administrator enables
	// authentication.
	ExposureSocket
)
