package coordinator

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// TestInternalEnumValuesEqualProtobufEnumValues checks that the enums that are converted by a plain cast have the same values as their wire
// counterparts.
func TestInternalEnumValuesEqualProtobufEnumValues(t *testing.T) {
	for code, want := range map[machine.Code]api.Code{
		machine.OK: api.Code_OK, machine.InvalidArgument: api.Code_INVALID_ARGUMENT,
		machine.SessionNotFound: api.Code_SESSION_NOT_FOUND, machine.SequenceTooOld: api.Code_SEQUENCE_TOO_OLD,
		machine.Held: api.Code_HELD, machine.WaitTimedOut: api.Code_WAIT_TIMED_OUT, machine.ClaimCancelled: api.Code_CLAIM_CANCELLED,
		machine.NotHolder: api.Code_NOT_HOLDER, machine.TokenMismatch: api.Code_TOKEN_MISMATCH,
		machine.LimitReached: api.Code_LIMIT_REACHED,
		machine.NoSpace:      api.Code_NO_SPACE, machine.Compacted: api.Code_COMPACTED, machine.FutureRevision: api.Code_FUTURE_REVISION,
		machine.NotFound: api.Code_NOT_FOUND, machine.CapacityMismatch: api.Code_CAPACITY_MISMATCH,
		machine.ClaimBroken: api.Code_CLAIM_BROKEN,
	} {
		if api.Code(code) != want {
			t.Errorf("the state machine's error code %d is %v on the wire, want %v", code, api.Code(code), want)
		}
	}
	for why, want := range map[locks.EndReason]api.EndReason{
		locks.NotEnded: api.EndReason_END_NONE, locks.Released: api.EndReason_END_RELEASED, locks.Expired: api.EndReason_END_EXPIRED,
		locks.Closed: api.EndReason_END_CLOSED, locks.Ended: api.EndReason_END_ENDED, locks.Broken: api.EndReason_END_BROKEN,
		locks.Transferred: api.EndReason_END_TRANSFERRED,
	} {
		if api.EndReason(why) != want {
			t.Errorf("the end reason %v is %v on the wire, want %v", why, api.EndReason(why), want)
		}
	}
	for mode, want := range map[locks.Mode]api.Mode{
		locks.Exclusive: api.Mode_EXCLUSIVE, locks.Shared: api.Mode_SHARED, locks.Permits: api.Mode_PERMITS,
	} {
		if api.Mode(mode) != want {
			t.Errorf("the lock mode %v is %v on the wire, want %v", mode, api.Mode(mode), want)
		}
	}
	for space, want := range map[store.Space]api.Space{
		store.Keys: api.Space_KEYS, store.Locks: api.Space_LOCKS, store.Elections: api.Space_ELECTIONS,
	} {
		if api.Space(space) != want {
			t.Errorf("the key space %v is %v on the wire, want %v", space, api.Space(space), want)
		}
	}
	for target, want := range map[store.Target]api.Compare_Target{
		store.TargetValue: api.Compare_VALUE, store.TargetVersion: api.Compare_VERSION, store.TargetCreate: api.Compare_CREATE,
		store.TargetMod: api.Compare_MOD, store.TargetSession: api.Compare_SESSION, store.TargetHeldLock: api.Compare_HELD_LOCK,
	} {
		if api.Compare_Target(target) != want {
			t.Errorf("the compare target %d is %v on the wire, want %v", target, api.Compare_Target(target), want)
		}
	}
	for relation, want := range map[store.Relation]api.Compare_Result{
		store.Equal: api.Compare_EQUAL, store.Greater: api.Compare_GREATER, store.Less: api.Compare_LESS,
		store.NotEqual: api.Compare_NOT_EQUAL,
	} {
		if api.Compare_Result(relation) != want {
			t.Errorf("the compare operator %d is %v on the wire, want %v", relation, api.Compare_Result(relation), want)
		}
	}
	for order, want := range map[store.Order]api.Order{
		store.ByKey: api.Order_ORDER_KEY, store.ByVersion: api.Order_ORDER_VERSION, store.ByCreate: api.Order_ORDER_CREATE,
		store.ByMod: api.Order_ORDER_MOD, store.ByValue: api.Order_ORDER_VALUE,
	} {
		if api.Order(order) != want {
			t.Errorf("the sort order %d is %v on the wire, want %v", order, api.Order(order), want)
		}
	}
}
