package recorder

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/sdk"
)

func TestSameState(t *testing.T) {
	hashes := func(list ...string) sdk.Hashes {
		h := sdk.Hashes{Equal: true}
		for _, x := range list {
			h.Nodes = append(h.Nodes, sdk.NodeHash{Hash: x})
		}
		return h
	}
	silent := hashes("a", "a", "a")
	silent.Nodes[1].Error = "it has not answered"
	unequal := hashes("a", "a", "a")
	unequal.Equal = false
	for name, c := range map[string]struct {
		got   sdk.Hashes
		sound bool
	}{
		"the same":                        {hashes("a", "a", "a"), true},
		"one differs":                     {hashes("a", "a", "b"), false},
		"the first differs":               {hashes("b", "a", "a"), false},
		"one has not answered":            {silent, false},
		"one says nothing":                {hashes("a", "", "a"), false},
		"no node says anything":           {hashes("", "", ""), false},
		"one is missing":                  {hashes("a", "a"), false},
		"the cell says that they are not": {unequal, false},
	} {
		err := CheckSameState(c.got, 3)
		if (err == nil) != c.sound || (err != nil && !strings.Contains(fmt.Sprint(err), "have not reported one hash")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
