package admin

import (
	"math"
	"strconv"
	"testing"

	"github.com/conch-lock/conch/api"
)

func TestHistoryIsWholeOrSaysThatItIsNot(t *testing.T) {
	for _, x := range []struct {
		name                     string
		total, limit, valueBytes int
		want                     int
	}{
		{name: "default limit", total: 1100, want: 1000},
		{name: "all", total: 25_000, limit: math.MaxInt, want: 25_000},
		{name: "limit above a page", total: 25_000, limit: 10_001, want: 10_001},
		{name: "large values", total: 5000, limit: 5000, valueBytes: 1024, want: 5000},
	} {
		fetch := func(size uint32, page string) (historyResponse[*api.LockTenure], error) {
			r, last := &api.LockHistoryResponse{}, x.total
			if page != "" {
				last, _ = strconv.Atoi(page)
			}
			before := max(0, last-min(int(size), 2_000_000/(x.valueBytes+1)))
			for token := before + 1; token <= last; token++ {
				r.Tenures = append(r.Tenures, &api.LockTenure{Token: uint64(token), Value: make([]byte, x.valueBytes)})
			}
			r.Complete = before == 0
			if before > 0 {
				r.NextPage = strconv.Itoa(before)
			}
			return r, nil
		}
		h, err := readHistory(t.Context(), "lock history", "x", x.limit, fetch)
		if err != nil || len(h.tenures) != x.want {
			t.Fatalf("%s: got %d tenures and the error %v, want %d tenures", x.name, len(h.tenures), err, x.want)
		}
		if want := x.want < x.total; h.more != want {
			t.Errorf("%s: more is %t, want %t", x.name, h.more, want)
		}
		for i, tenure := range h.tenures {
			if want := uint64(x.total - x.want + i + 1); tenure.GetToken() != want {
				t.Fatalf("%s: tenure %d has the token %d, want %d", x.name, i, tenure.GetToken(), want)
			}
		}
	}
}
