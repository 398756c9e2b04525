package locks

import (
	"reflect"
	"testing"
)

// TestLockAndLockRequestStructsFitTheirAllocatorSizeClasses limits the sizes of Lock and Claim, because each held lock needs one of each,
// and there may be millions. The Go allocator's size classes in this range are 240, 256, 288 and 320 bytes.
func TestLockAndLockRequestStructsFitTheirAllocatorSizeClasses(t *testing.T) {
	if n := reflect.TypeFor[Lock]().Size(); n > 240 {
		t.Errorf("the Lock struct has %d bytes, want at most 240", n)
	}
	if n := reflect.TypeFor[Claim]().Size(); n > 288 {
		t.Errorf("the Claim struct has %d bytes, want at most 288", n)
	}
}
