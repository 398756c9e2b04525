package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/sdk"
)

// TestUpgrade: under load, three nodes of a release become three of today's, one by one,
// with steps back in between. No session is lost, no request fails that a retry does
// not cure, tokens grow, and what the release wrote is read whole. Then the cell's
// level rises, and the data refuses the released program.
func TestUpgrade(t *testing.T) {
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			upgrade(t, r)
		})
	}
}

func upgrade(t *testing.T, r released.Release) {
	then := r.NeedProgram(t)
	_, newest := coordinator.Levels()
	runs := " runs an older program"
	if r == released.All[0] { // which does not say what level it knows
		runs = " runs the released program"
	}
	c, err := cluster.New(cluster.Config{Binary: then, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	closing(t, c)
	startAll(t, c)
	if r != released.All[0] {
		levelIs(t, c, r.Level, "")
	}
	client := dial(t, c)
	past := pastOf(t, client)
	l := newLoad(t, c, client, then)

	held := fmt.Sprintf("CONCH_MAX_LEVEL=%d", r.Level)
	for _, step := range []struct {
		node    int
		program string
		env     []string
		waits   string // for what the level waits then, as the first node says
	}{
		{node: 1, program: binary, waits: "n2" + runs + "; n3" + runs},
		{node: 2, program: binary, waits: "n3" + runs},
		{node: 2, program: then, waits: "n2" + runs + "; n3" + runs},
		{node: 2, program: binary, waits: "n3" + runs},
		{node: 3, program: binary, env: []string{held}, waits: fmt.Sprintf("--max-level %d on n3", r.Level)},
		{node: 3, program: then, waits: "n3" + runs},
		{node: 3, program: binary},
	} {
		begin := time.Now()
		n := c.Nodes()[step.node-1]
		replace(t, n, step.program, step.env...)
		if err := c.Healthy(within(t, 30*time.Second)); err != nil {
			t.Fatal(err)
		}
		// Both programs lead cells of both, and leaders are replaced as well.
		l.again("hand over the lead", func(ctx context.Context) error {
			_, err := client.TransferLeader(ctx, n.Name)
			return err
		})
		if step.waits != "" {
			levelIs(t, c, r.Level, step.waits)
		}
		l.goesOn(t)
		sameState(t, c, client)
		t.Logf("%s runs %s after %v, %d requests so far", n.Name, step.program, time.Since(begin).Round(time.Millisecond), l.done.Load())
	}
	begin := time.Now()
	levelIs(t, c, newest, "")
	t.Logf("the level rose within %v", time.Since(begin).Round(time.Millisecond))
	refused(t, c.Nodes()[2], r, then)
	l.goesOn(t)
	l.end(t)
	if now := pastOf(t, client); !reflect.DeepEqual(now, past) {
		t.Errorf("what the release wrote is read as %+v, not %+v", now, past)
	}
	sameState(t, c, client)
	t.Logf("%d requests, of which %d needed a retry; tokens up to %d", l.done.Load(), l.cured.Load(), l.newest)
}

// replace stops a node as an operator does and starts it with another program.
func replace(t *testing.T, n *cluster.Node, program string, env ...string) {
	t.Helper()
	if err := n.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code, err := n.Ended(within(t, 30*time.Second)); err != nil || code != 0 {
		t.Fatalf("%s ended with status %d: %v", n.Name, code, err)
	}
	n.Binary, n.Env = program, env
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.Ready(within(t, 30*time.Second)); err != nil {
		t.Fatal(err)
	}
}

// levelIs waits until the first node says that the cell has a level, and what keeps
// it from rising.
func levelIs(t *testing.T, c *cluster.Cluster, level int, waits string) {
	t.Helper()
	ctx := within(t, 20*time.Second)
	last := "nothing"
	for {
		o := conch(ctx, t.TempDir(), nil, "status", "-o", "json", "--endpoints", c.Nodes()[0].Endpoint)
		var s sdk.Status
		if err := json.Unmarshal([]byte(o.out), &s); err == nil && s.Level == level && s.LevelWaits == waits {
			return
		} else if err == nil {
			last = fmt.Sprintf("level %d, which waits for %q", s.Level, s.LevelWaits)
		}
		if !pause(ctx, 50*time.Millisecond) {
			t.Fatalf("the level is to be %d and to wait for %q; conch status last said %s", level, waits, last)
		}
	}
}

// refused starts the released program on data of a higher level. It has to end at
// once, say why, and leave the data as it is for the program that wrote it.
func refused(t *testing.T, n *cluster.Node, r released.Release, then string) {
	t.Helper()
	status, why := 78, "this program is too old for the data directory"
	if r == released.All[0] {
		status, why = 1, "identity is of version 2, this program knows version 1"
	}
	now := n.Binary
	if err := n.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	ctx := within(t, 30*time.Second)
	if _, err := n.Ended(ctx); err != nil {
		t.Fatal(err)
	}
	n.Binary = then
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	code, err := n.Ended(ctx)
	if err != nil {
		t.Fatal(err)
	}
	log, err := os.ReadFile(n.LogFile)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	if last := lines[len(lines)-1]; code != status || !strings.Contains(last, why) {
		t.Errorf("the released program ended with status %d and said: %s", code, last)
	}
	n.Binary = now
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}

// past is what stays as it was once it has happened.
type past struct {
	locks     []sdk.Tenure
	elections []sdk.LeaderTenure
	keys      []sdk.KeyValue
}

// pastOf makes a past when there is none, and reads it.
func pastOf(t *testing.T, client *sdk.Client) past {
	t.Helper()
	ctx := within(t, 30*time.Second)
	keys, err := client.Range(ctx, sdk.Prefix("past/"))
	if err != nil {
		t.Fatal(err)
	}
	if len(keys.KVs) == 0 {
		makePast(t, client)
		return pastOf(t, client)
	}
	locks, err := client.LockHistory(ctx, "past", 0)
	if err != nil {
		t.Fatal(err)
	}
	elections, err := client.ElectionHistory(ctx, "past", 0)
	if err != nil {
		t.Fatal(err)
	}
	return past{locks.Tenures, elections.Tenures, keys.KVs}
}

// makePast has something end in every way that needs no time, and writes keys.
func makePast(t *testing.T, client *sdk.Client) {
	t.Helper()
	ctx := within(t, 30*time.Second)
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	session := func() *sdk.Session {
		s, err := client.NewSession(ctx, sdk.WithLabels(map[string]string{"of": "past"}))
		do(err)
		return s
	}
	lock := func(s *sdk.Session) *sdk.Lock {
		l, err := s.Lock(ctx, "past")
		do(err)
		return l
	}
	lead := func(s *sdk.Session, value string) *sdk.Leadership {
		l, err := s.Campaign(ctx, "past", []byte(value))
		do(err)
		return l
	}
	s := session()
	do(lock(s).Unlock(ctx))
	do(client.BreakLock(ctx, "past", lock(s).Token(), "broken"))
	do(lead(s, "first").Resign(ctx))
	lead(s, "second")
	lock(s)
	do(s.Close(ctx))
	s = session()
	lock(s)
	lead(s, "third")
	do(client.EndSession(ctx, s.ID(), "ended"))
	for i := range 300 {
		_, err := client.Put(ctx, fmt.Sprintf("past/%d", i), []byte(strings.Repeat("x", 10*i)))
		do(err)
	}
}

// load is clients that work while nodes are replaced.
type load struct {
	t      *testing.T
	client *sdk.Client
	stop   context.CancelFunc
	wg     sync.WaitGroup
	done   atomic.Int64 // requests that were acknowledged
	cured  atomic.Int64 // requests that failed and then did not

	sessions []*sdk.Session
	locks    []*sdk.Lock // held all the time, one by each session
	leader   *sdk.Leadership
	commands []*process // conch lock of the release, which hold all the time

	turns   sync.Mutex // taken under the lock "turn", so that it is always free
	newest  sdk.Token
	written map[string]string // keys with their acknowledged values
}

const upgradeTTL = 5 * time.Second

func newLoad(t *testing.T, c *cluster.Cluster, client *sdk.Client, then string) *load {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	l := &load{t: t, client: client, stop: stop, written: make(map[string]string)}
	for i := range 4 {
		s, err := client.NewSession(ctx, sdk.WithTTL(upgradeTTL))
		if err != nil {
			t.Fatal(err)
		}
		lock, err := s.Lock(ctx, fmt.Sprintf("held/%d", i))
		if err != nil {
			t.Fatal(err)
		}
		l.sessions, l.locks = append(l.sessions, s), append(l.locks, lock)
	}
	leader, err := l.sessions[0].Campaign(ctx, "led", []byte("value"))
	if err != nil {
		t.Fatal(err)
	}
	l.leader = leader
	script := &user{t: t, program: then, endpoint: strings.Join(c.Endpoints(), ",")}
	for i := range 2 {
		l.commands = append(l.commands, script.holds(fmt.Sprintf("lock command/%d --ttl %v", i, upgradeTTL)))
	}
	for i, s := range l.sessions {
		l.wg.Go(func() {
			for k := 0; ctx.Err() == nil; k++ {
				l.turn(s, fmt.Sprintf("written/%d/%d", i, k%500), fmt.Sprint(k))
			}
		})
	}
	t.Cleanup(func() { stop(); l.wg.Wait() })
	return l
}

// turn writes a key under a lock for which all sessions compete.
func (l *load) turn(s *sdk.Session, key, value string) {
	var lock *sdk.Lock
	if !l.again("lock", func(ctx context.Context) (err error) { lock, err = s.Lock(ctx, "turn"); return err }) {
		return
	}
	if !l.turns.TryLock() {
		l.t.Errorf("two hold the lock at once, one of them with token %d", lock.Token())
		return
	}
	if lock.Token() <= l.newest {
		l.t.Errorf("token %d was given after token %d", lock.Token(), l.newest)
	}
	l.newest = lock.Token()
	if l.again("put", func(ctx context.Context) error { _, err := l.client.Put(ctx, key, []byte(value)); return err }) {
		l.written[key] = value
	}
	l.turns.Unlock()
	l.again("unlock", lock.Unlock)
}

// again makes a request, and once more if it fails: then it has to work.
func (l *load) again(what string, request func(context.Context) error) bool {
	var first error
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := request(ctx)
		cancel()
		switch {
		case err == nil:
			l.done.Add(1)
			return true
		case first != nil:
			l.t.Errorf("%s: %v; and before: %v", what, err, first)
			return false
		}
		first = err
		l.cured.Add(1)
		l.t.Logf("%s is tried again: %v", what, err)
	}
}

// goesOn waits until some hundred more requests were acknowledged.
func (l *load) goesOn(t *testing.T) {
	t.Helper()
	ctx := within(t, 30*time.Second)
	for enough := l.done.Load() + 200; l.done.Load() < enough; {
		if !pause(ctx, 10*time.Millisecond) {
			t.Fatalf("%d requests were acknowledged, and no more", l.done.Load())
		}
	}
}

// end stops the load and looks whether all that was held and written is there.
func (l *load) end(t *testing.T) {
	t.Helper()
	l.stop()
	l.wg.Wait()
	ctx := within(t, 30*time.Second)
	for i, lock := range l.locks {
		info, err := l.client.ShowLock(ctx, lock.Name())
		if err != nil {
			t.Fatal(err)
		}
		if len(info.Holders) != 1 || info.Holders[0].Token != lock.Token() || lock.Err() != nil || l.sessions[i].Err() != nil {
			t.Errorf("%s was lost: %v, %v, held by %+v", lock.Name(), lock.Err(), l.sessions[i].Err(), info.Holders)
		}
	}
	if led, err := l.client.ShowElection(ctx, "led"); err != nil || led.Leader == nil || led.Leader.Token != l.leader.Token() || l.leader.Err() != nil {
		t.Errorf("the leadership was lost: %v, %v, %+v", l.leader.Err(), err, led)
	}
	for _, p := range l.commands {
		if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Errorf("%s: %v", p.does, err)
		}
		if _ = p.cmd.Wait(); shellStatus(p.cmd.ProcessState) != 128+int(syscall.SIGTERM) {
			t.Errorf("%s ended with status %d: %s", p.does, shellStatus(p.cmd.ProcessState), p.errs.String())
		}
	}
	read, err := l.client.Range(ctx, sdk.Prefix("written/"))
	if err != nil {
		t.Fatal(err)
	}
	now := make(map[string]string)
	for _, kv := range read.KVs {
		now[kv.Key] = string(kv.Value)
	}
	if !reflect.DeepEqual(now, l.written) {
		t.Errorf("%d keys were written, and %d are there, or their values differ", len(l.written), len(now))
	}
}
