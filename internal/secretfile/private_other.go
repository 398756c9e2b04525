//go:build !linux

package secretfile

func isReadOnlySecretMount(string) bool { return false }
