//go:build !unix

package crontab

import "errors"

func checkTrusted(string) error { return errors.ErrUnsupported }

func processExists(int) bool { return false }
