package page

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

const (
	// heldVeryLong is how many times longer than usual, and longHeld how long at least, a lock is
	// held when it needs a look.
	heldVeryLong = 5
	longHeld     = 10 * time.Minute
	// maxUsual is of how many locks it is remembered how long they usually are held.
	maxUsual = 10_000
)

// grant is a lock with the token of its first holder.
type grant struct {
	name  string
	token id
}

// usual returns for how many milliseconds a lock is usually held: the median of its last tenures; 0
// if it had none. It is found out once for each holder.
func (c *catalogue) usual(r *lockRow) int64 {
	if r.Token == 0 || r.Kept { // whose time includes idle time
		return 0
	}
	g := grant{r.Name, r.Token}
	ms, known := c.usually[g]
	if !known {
		if len(c.usually) >= maxUsual {
			clear(c.usually)
		}
		ms = median(c.m.Tenures(locks.Name(r.Name)))
		c.usually[g] = ms
	}
	return ms
}

// median is how long half of the tenures lasted at most, in milliseconds; 0 for none.
func median(tenures []machine.PastTenure) int64 {
	var lasted []int64
	for _, t := range tenures {
		if t.Since != 0 && !t.Kept() {
			lasted = append(lasted, t.Until-t.Since)
		}
	}
	if len(lasted) == 0 {
		return 0
	}
	slices.Sort(lasted)
	return max(1, lasted[len(lasted)/2])
}

// veryLong reports whether a lock has been held so long that somebody should look.
func (r *lockRow) veryLong(now int64) bool {
	return r.Usual != 0 && now-r.Since > max(longHeld.Milliseconds(), heldVeryLong*r.Usual)
}

// changed returns when an election had its last change, in Unix milliseconds; 0 if the history does
// not go back to it.
func (c *catalogue) changed(name string) int64 {
	rec, _ := c.m.Store().Get(store.Elections, name)
	for _, e := range c.m.Store().ChangesAt(rec.Mod) {
		return e.Millis
	}
	return 0
}
