//go:build released

package witness

import (
	first "github.com/conch-lock/conch/chaos/released/code/690a838/coordinator/machine"
	fourth "github.com/conch-lock/conch/chaos/released/code/752f373/coordinator/machine"
	seventh "github.com/conch-lock/conch/chaos/released/code/7f2faf9/coordinator/machine"
	fifth "github.com/conch-lock/conch/chaos/released/code/8040c79/coordinator/machine"
	third "github.com/conch-lock/conch/chaos/released/code/84e56e2/coordinator/machine"
	second "github.com/conch-lock/conch/chaos/released/code/c2e00c8/coordinator/machine"
	sixth "github.com/conch-lock/conch/chaos/released/code/eb2501f/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/machine"
)

// Available reports whether this build has the released state machines.
const Available = true

var machines = map[string]func(machine.Limits) releasedState{
	"690a838": func(l machine.Limits) releasedState { return newAdapter(first.New(convertFields[first.Limits](l))) },
	"c2e00c8": func(l machine.Limits) releasedState { return newAdapter(second.New(convertFields[second.Limits](l))) },
	"84e56e2": func(l machine.Limits) releasedState {
		limits := convertFields[third.Limits](l)
		m := third.New(limits)
		return stateWithCells{newAdapter(m), func(number uint64) ([32]byte, error) {
			cell, err := third.First(limits, m.Directory().Find(number))
			if err != nil {
				return [32]byte{}, err
			}
			defer cell.Close()
			return cell.Store().Hash(), nil
		}}
	},
	"752f373": func(l machine.Limits) releasedState {
		limits := convertFields[fourth.Limits](l)
		m := fourth.New(limits)
		return stateWithCells{newAdapter(m), func(number uint64) ([32]byte, error) {
			cell, err := fourth.InitialState(limits, m.Directory().Find(number))
			if err != nil {
				return [32]byte{}, err
			}
			defer cell.Close()
			return cell.Store().Hash(), nil
		}}
	},
	"8040c79": func(l machine.Limits) releasedState {
		limits := convertFields[fifth.Limits](l)
		m := fifth.New(limits)
		return stateWithCells{newAdapter(m), func(number uint64) ([32]byte, error) {
			cell, err := fifth.InitialState(limits, m.Directory().Find(number))
			if err != nil {
				return [32]byte{}, err
			}
			defer cell.Close()
			return cell.Store().Hash(), nil
		}}
	},
	"eb2501f": func(l machine.Limits) releasedState {
		limits := convertFields[sixth.Limits](l)
		m := sixth.New(limits)
		return stateWithCells{newAdapter(m), func(number uint64) ([32]byte, error) {
			cell, err := sixth.InitialState(limits, m.Directory().Find(number))
			if err != nil {
				return [32]byte{}, err
			}
			defer cell.Close()
			return cell.Store().Hash(), nil
		}}
	},
	"7f2faf9": func(l machine.Limits) releasedState {
		limits := convertFields[seventh.Limits](l)
		m := seventh.New(limits)
		return stateWithCells{newAdapter(m), func(number uint64) ([32]byte, error) {
			cell, err := seventh.InitialState(limits, m.Directory().Find(number))
			if err != nil {
				return [32]byte{}, err
			}
			defer cell.Close()
			return cell.Store().Hash(), nil
		}}
	},
}
