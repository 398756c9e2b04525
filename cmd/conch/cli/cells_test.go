package cli

import (
	"context"

	"github.com/conch-lock/conch/sdk"
)

// The fake has no other cells. Package e2e tests the commands against real nodes.

func (f *fakeCell) Cells(context.Context) ([]sdk.Cell, error)                { return nil, f.err }
func (f *fakeCell) CreateCell(context.Context, string, sdk.CellConfig) error { return f.err }
func (f *fakeCell) DeleteCell(context.Context, string, bool) error           { return f.err }
func (f *fakeCell) MoveCell(context.Context, string, sdk.CellMove) error     { return f.err }
func (f *fakeCell) AdministerCell(context.Context, string, string) error     { return f.err }
