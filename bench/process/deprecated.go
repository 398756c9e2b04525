package process

// Sum returns the combined usage of the processes. A process that has ended is an error.
//
// Deprecated: Use [Each] and [Total].
func Sum(all []*Process) (Usage, error) {
	each, err := Each(all)
	return Total(each), err
}
