package locks

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/sessions"
)

func TestMinAndMaxHoldTimesOutOfRangeAreRejected(t *testing.T) {
	for _, tt := range []struct {
		minHold, maxHold sessions.Duration
		want             string
	}{
		{0, 0, ""}, {MaxDelay, MaxHold, ""},
		{-1, 0, "held for at least"}, {MaxDelay + 1, 0, "held for at least"},
		{0, -1, "held for at most"}, {0, MaxHold + 1, "held for at most"},
	} {
		err := CheckHold(tt.minHold, tt.maxHold)
		if tt.want == "" && err != nil {
			t.Errorf("CheckHold(%d, %d) returned the error %v, want no error", tt.minHold, tt.maxHold, err)
		}
		if tt.want != "" && (err == nil || !strings.Contains(fmt.Sprint(err), tt.want)) {
			t.Errorf("CheckHold(%d, %d) returned the error %v, want an error with %q", tt.minHold, tt.maxHold, err, tt.want)
		}
	}
}
