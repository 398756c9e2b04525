package locks

import (
	"reflect"
	"testing"
)

// TestLockAndClaimStructsFitTheirAllocatorSizeClasses limits the sizes of Lock and Claim, because each held lock needs one of each, and
// there may be millions. The Go allocator's size classes in this range are 240, 256, 288 and 320 bytes.
func TestLockAndClaimStructsFitTheirAllocatorSizeClasses(t *testing.T) {
	if n := reflect.TypeFor[Lock]().Size(); n > 240 {
		t.Errorf("a Lock has %d bytes, want at most 240", n)
	}
	if n := reflect.TypeFor[Claim]().Size(); n > 288 {
		t.Errorf("a Claim has %d bytes, want at most 288", n)
	}
}
