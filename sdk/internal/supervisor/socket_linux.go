package supervisor

import "syscall"

// socket is a non-blocking Unix socket. A net.Conn would wait for room in the buffer, and raise SIGPIPE if the supervisor is gone.
type socket struct{ fd int }

func dial(path string) (*socket, error) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	s := &socket{fd}
	if err := syscall.Connect(fd, &syscall.SockaddrUnix{Name: path}); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// tryWrite writes as much as fits into the socket's buffer, and returns the number of bytes.
func (s *socket) tryWrite(data []byte) (int, error) {
	n, err := syscall.SendmsgN(s.fd, data, nil, nil, syscall.MSG_NOSIGNAL)
	if err == syscall.EAGAIN || err == syscall.EINTR {
		return 0, nil
	}
	return n, err
}

func (s *socket) close() { _ = syscall.Close(s.fd) }
