package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// lockDirs locks directories for this run. Two runs that share a cache directory would start each other's binaries, and
// two runs that share a result directory would overwrite each other's results. The kernel releases the locks when the
// process exits.
func lockDirs(dirs ...string) (release func(), err error) {
	var held []*os.File
	var infos []os.FileInfo
	release = func() {
		for _, f := range held {
			_ = f.Close()
		}
	}
	for _, dir := range dirs {
		f, err := os.Open(dir)
		if err != nil {
			release()
			return nil, err
		}
		held = append(held, f)
		info, err := f.Stat()
		if err != nil {
			release()
			return nil, err
		}
		again := false
		for _, other := range infos {
			again = again || os.SameFile(info, other)
		}
		infos = append(infos, info)
		if again {
			continue
		}
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = fmt.Errorf("another run uses %s: two at a time measure each other", dir)
		}
		if err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}
