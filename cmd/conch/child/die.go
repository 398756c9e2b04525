//go:build linux && !portable_supervisor

package child

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Die kills this process with sig, so that its parent sees a death by that signal. After Ctrl-C, a shell stops its loop or
// script only if the command died of SIGINT; exit code 130 would mean that the command handled the signal. Die returns only if
// it fails.
func Die(sig syscall.Signal) {
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) // SIGQUIT would otherwise dump conch's core.
	runtime.LockOSThread()
	// os/signal cannot restore the default action. The Go runtime keeps its own handler, which prints all goroutine stacks on
	// SIGQUIT.
	var byDefault [64]byte // a struct sigaction of zeros: SIG_DFL, no flags, an empty mask
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&byDefault)), 0, 8, 0, 0)
	if errno != 0 && sig != unix.SIGKILL { // The action of SIGKILL cannot be set.
		return
	}
	_ = unix.PthreadSigmask(unix.SIG_SETMASK, &unix.Sigset_t{}, nil)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), sig)
}
