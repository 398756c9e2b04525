//go:build !unix

package surroundings

func usualProcess() {}
