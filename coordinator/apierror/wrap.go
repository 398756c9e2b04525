package apierror

import (
	"errors"

	"github.com/conch-lock/conch/api"
)

type wrapped struct{ e *api.Error }

func (w *wrapped) Error() string { return w.e.GetMessage() }

// Code returns the error code, which DRPC sends to the client.
func (w *wrapped) Code() uint64 { return uint64(w.e.GetCode()) }

// Wrap returns a Go error that carries e.
func Wrap(e *api.Error) error { return &wrapped{e} }

// Find returns the API error that err carries, or nil.
func Find(err error) *api.Error {
	if w, ok := errors.AsType[*wrapped](err); ok {
		return w.e
	}
	return nil
}
