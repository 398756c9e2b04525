// Package terraform is a door for clients of another system.
package terraform

import (
	"context"

	"github.com/conch-lock/conch/coordinator"
)

// Front returns the door for [coordinator.Config.Fronts].
func Front() func(*coordinator.Local) coordinator.Front {
	return func(*coordinator.Local) coordinator.Front { return coordinator.Front{Stop: func(context.Context) {}} }
}
