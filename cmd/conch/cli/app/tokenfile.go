package app

import (
	"io"
	"sync"
)

// tokenFile passes the token of CONCH_URL to the commands that conch runs. In a variable, the token would reach the logs and the job
// records of every command that prints its environment.
type tokenFile struct {
	mu     sync.Mutex
	path   string    // empty until a command needs the file
	remove io.Closer // removes the file
}

// pathFor returns the path of a file with the token, which only this user can read. It creates the file at the first call.
func (f *tokenFile) pathFor(token string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.path != "" {
		return f.path, nil
	}
	var err error
	f.path, f.remove, err = createTokenFile(token)
	return f.path, err
}

// RemoveTokenFile removes the file from which child commands read the token of CONCH_URL. It must precede the exit.
func RemoveTokenFile(a *App) {
	f := &a.tokenFile
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.path != "" {
		_ = f.remove.Close() // The process is about to exit, and has no remedy.
		f.path = ""
	}
}
