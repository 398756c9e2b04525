//go:build !unix

package testenv

func resetProcess() {}
