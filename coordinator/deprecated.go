package coordinator

import (
	"net/http"

	"github.com/conch-lock/conch/api"
)

// This file keeps the released names of renamed declarations.

// Front is the former name of [Frontend].
//
// Deprecated: Use Frontend.
//
//go:fix inline
type Front = Frontend

// Place is the former name of [NodeStatus].
//
// Deprecated: Use NodeStatus.
//
//go:fix inline
type Place = NodeStatus

// Place is the former name of [Local.NodeStatus].
//
// Deprecated: Use NodeStatus.
//
//go:fix inline
func (l *Local) Place() NodeStatus { return l.NodeStatus() }

// Door is the former name of [Local.InternalCaller].
//
// Deprecated: Use InternalCaller.
//
//go:fix inline
func (l *Local) Door(name, path string) Caller { return l.InternalCaller(name, path) }

// Confirm is the former name of [LocalStream.RequestProgress].
//
// Deprecated: Use RequestProgress.
//
//go:fix inline
func (s *LocalStream) Confirm() { s.RequestProgress() }

// RefuseHTTP is the former name of [WriteHTTPError].
//
// Deprecated: Use WriteHTTPError.
//
//go:fix inline
func RefuseHTTP(w http.ResponseWriter, e *api.Error) { WriteHTTPError(w, e) }

// StartAgain is the former name of [NeedsRestart].
//
// Deprecated: Use NeedsRestart.
//
//go:fix inline
func StartAgain(err error) bool { return NeedsRestart(err) }

// MeasureSpareMemory is like [Reading.SpareMemory], but first collects garbage, unless the node has done so within the last second.
//
// Deprecated: Use MayGrowTo.
func (r *Reading) MeasureSpareMemory() int {
	u, _ := memoryMeter{r.server}.Measure()
	return u.Spare()
}
