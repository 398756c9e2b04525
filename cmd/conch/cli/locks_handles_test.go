package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestLocksAcquireRenewReleaseAndResizeReportTheirOutcomes(t *testing.T) {
	c := clitest.NewCell(t)
	got := execute(c, "locks", "acquire", "deploy", "--ttl", "30m", "-o", "json")
	var held struct {
		Handle string
		Token  uint64
	}
	err := json.Unmarshal([]byte(got.out), &held)
	if err != nil {
		t.Fatalf("locks acquire: got %v, want JSON on stdout; decoding failed: %v", got, err)
	}
	if got.code != 0 {
		t.Fatalf("locks acquire: got %v, want exit code 0", got)
	}
	if held.Token != c.Lock("deploy").GetToken() {
		t.Fatalf("locks acquire: the printed token is %d, want the lock's token %d", held.Token, c.Lock("deploy").GetToken())
	}
	words := strings.NewReplacer("HANDLE", held.Handle, "CUT", held.Handle[:len(held.Handle)-1], "TOKEN", fmt.Sprint(held.Token))
	for _, step := range []struct {
		command string
		code    int
		prints  string
	}{
		{"acquire deploy --try", 75, "is held"},
		{"acquire deploy --ttl 25h", 64, "--ttl must be between"},
		{"renew HANDLE", 0, "renewed lock deploy, token TOKEN, for 30m"},
		{"renew HANDLE TOKEN", 0, "renewed lock deploy"},
		{"release HANDLE HANDLE", 64, "unexpected argument"},
		{"renew HANDLE --ttl 2h", 0, "for 2h"},
		{"renew HANDLE --ttl 1m", 0, "for 2h"},
		{"release CUT", 64, "must be a complete handle"},
		{"release deploy", 64, "conch locks break"},
		{"release HANDLE --cell other", 64, "conflicts with the handle"},
		{"release HANDLE", 0, "released lock deploy, token TOKEN"},
		{"acquire deploy --permits 1 --capacity 1", 0, "lock1_"},
		{"release HANDLE", 0, "no longer held"},
		{"renew HANDLE", 70, "no longer holds the lock"},
		{"acquire deploy --permits 1 --capacity 1 --try", 75, "is held"},

		{"acquire deploy --permits 1 --capacity 2", 1, "to change the capacity, use conch locks resize"},
		{"resize deploy 2 --reason more", 0, "resized semaphore deploy from 1 to 2"},
		{"resize deploy 2", 0, "already has a capacity of 2"},
		{"acquire deploy --permits 1 --capacity 1 --try", 0, "lock1_"},
		{"acquire deploy --permits 1 --capacity 7", 1, "resized to a capacity of 2, not 7"},
		{"show deploy", 0, "permits 2/2"},
		{"resize deploy --forget", 1, "from before its resize"},
		{"resize deploy 0", 64, "must be a positive integer"},
		{"resize deploy 2 --forget", 64, "unexpected argument"},
		{"resize idle 3", 0, "is not in use"},
		{"show idle", 1, "resized to a capacity of 3"},
		{"resize idle --forget", 0, "from its requests"},
	} {
		got := execute(c, strings.Fields("locks "+words.Replace(step.command))...)
		if got.code != step.code || !strings.Contains(got.out+got.err, strings.ReplaceAll(step.prints, "TOKEN", fmt.Sprint(held.Token))) {
			t.Errorf("conch locks %s: got %v, want exit code %d and %q in the output",
				step.command, got, step.code, strings.ReplaceAll(step.prints, "TOKEN", fmt.Sprint(held.Token)))
		}
	}
}

// Every report about a detached lock shows the earlier of its TTL and its maximum hold time.
func TestLockHandleExpiryIsShownAsEarlierOfTTLAndAtMost(t *testing.T) {
	for _, tt := range []struct {
		atMost, renewed, left string
		remainingMillis       int
	}{
		{"2h", "for 30m\n", "30m", 1_800_000},
		{"10m", "for 10m00s: its maximum hold time (--at-most) ends then\n", "10m", 600_000},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			handle, _, _ := strings.Cut(execute(c, "locks", "acquire", "deploy", "--ttl", "30m", "--at-most", tt.atMost).out, " ")
			for _, step := range []struct{ command, prints string }{
				{"locks renew " + handle, tt.renewed},
				{"locks renew -o json " + handle, fmt.Sprintf(`"remaining_ms":%d,"token":1,"ttl_ms":1800000`, tt.remainingMillis)},
				{"locks show deploy", "through a handle, which expires in " + tt.left},
				{"locks ls -o json", `"expires":`},
				{"lock deploy --try -- true", "through a handle that expires in " + tt.left},
				{"lock deploy --wait 1s -- true", "through a handle that expires in "},
				{"lock deploy --wait 6s -- true", "through a handle that expires in "},
				{"locks release " + handle, "released lock deploy"},
			} {
				got := execute(c, strings.Fields(step.command)...)
				text := got.out + got.err
				if strings.Contains(step.command, "-o json") {
					text = strings.Join(strings.Fields(text), "")
				}
				if want := 1 + strings.Count(step.command, "--wait 6s"); strings.Count(text, step.prints) != want {
					t.Errorf("conch %s: got %v, want %q in the output %d times", step.command, got, step.prints, want)
				}
			}
		})
	}
}

func TestReleaseOfLostHandleExitsWith70(t *testing.T) {
	for name, lose := range map[string]func(*memcell.Node){
		"expired": func(*memcell.Node) { time.Sleep(2 * time.Minute) },
		"broken": func(c *memcell.Node) {
			c.Ask(&api.BreakLockRequest{Name: "deploy", Token: c.Lock("deploy").GetToken()}) // without a reason
		},
		"ended": func(c *memcell.Node) {
			c.Ask(&api.EndSessionRequest{Session: c.Lock("deploy").GetHolders()[0].GetSession()})
		},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			handle, _, _ := strings.Cut(execute(c, "locks", "acquire", "deploy", "--ttl", "1m").out, " ")
			lose(c)
			for range 2 {
				checkExit(t, name, execute(c, "locks", "release", handle), 70, "lost lock deploy before its release ("+name+")")
			}
			checkExit(t, name+": the next holder", execute(c, "locks", "acquire", "deploy", "--try"), 0)
		})
	}
}

func TestReleaseOfHandleInAnotherClusterExitsWith70(t *testing.T) {
	handle, _, _ := strings.Cut(execute(clitest.NewCell(t), "locks", "acquire", "deploy").out, " ")
	got := execute(clitest.NewCell(t), "locks", "release", "--endpoints", "n9:1", handle)
	checkExit(t, "locks release", got, 70, `the cell "default" at n9:1 has no record of this handle's lock`)
}
