//go:build !unix

package child

import (
	"errors"
	"os"
	"os/exec"
)

func switchUser(*exec.Cmd, *User, *os.File) (finish func(), err error) {
	return nil, errors.ErrUnsupported
}
