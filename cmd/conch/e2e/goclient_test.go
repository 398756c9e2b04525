package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// asClient makes this test program the driver of the Go client, see clients/README.md.
const asClient = "CONCH_E2E_CLIENT"

// wanted is a request to a driver.
type wanted struct {
	Do, Claim, Name, Key, Value, Cron, TimeZone                                  string
	WaitMs                                                                       *int
	TTLMs, LockDelayMs, AtLeastMs, AtMostMs, TenureMs, AgingMs, EveryMs, GraceMs int64
	Permits, Capacity, Priority, Attempts                                        int
	And, Or                                                                      []string
	Labels                                                                       map[string]string
	Shared, Temporary, Preempt, Retry, Fail                                      bool
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func (q wanted) lockOptions() []sdk.LockOption {
	options := []sdk.LockOption{
		sdk.And(q.And...), sdk.Or(q.Or...), sdk.WithLockLabels(q.Labels), sdk.WithLockDelay(millis(q.LockDelayMs)),
		sdk.AtLeast(millis(q.AtLeastMs)), sdk.AtMost(millis(q.AtMostMs)),
	}
	if q.Shared {
		options = append(options, sdk.Shared())
	}
	if q.Capacity != 0 {
		options = append(options, sdk.Permits(q.Permits, q.Capacity))
	}
	if q.WaitMs != nil {
		options = append(options, sdk.WithWait(millis(int64(*q.WaitMs))))
	}
	return options
}

func (q wanted) campaignOptions() []sdk.CampaignOption {
	options := []sdk.CampaignOption{
		sdk.WithPriority(q.Priority), sdk.WithTenure(millis(q.TenureMs)), sdk.WithAging(millis(q.AgingMs)),
		sdk.WithCandidateLabels(q.Labels), sdk.WithElectionDelay(millis(q.LockDelayMs)),
		sdk.AtLeast(millis(q.AtLeastMs)), sdk.AtMost(millis(q.AtMostMs)),
	}
	if q.Preempt {
		options = append(options, sdk.WithPreemption())
	}
	if q.WaitMs != nil {
		options = append(options, sdk.WithWait(millis(int64(*q.WaitMs))))
	}
	return options
}

// runConchOnce serves the request once with the command conch once, and returns the driver's response.
func runConchOnce(program, endpoints string, q wanted) (string, error) {
	const skippedExitCode = 3
	args := []string{"once", q.Name, "--endpoints", endpoints, "--timeout=1m", "-E", fmt.Sprint(skippedExitCode), "--quiet"}
	if q.Cron != "" {
		args = append(args, "--cron", q.Cron, "--tz", q.TimeZone)
	} else {
		args = append(args, "--every", millis(q.EveryMs).String())
	}
	if q.GraceMs != 0 {
		args = append(args, "--grace", millis(q.GraceMs).String())
	}
	if q.Attempts != 0 {
		args = append(args, "--attempts", fmt.Sprint(q.Attempts))
	} else {
		args = append(args, fmt.Sprint("--retry=", q.Retry))
	}
	cmd := exec.Command(program, append(args, "--", fmt.Sprint(!q.Fail))...)
	out, err := cmd.CombinedOutput()
	switch code := cmd.ProcessState.ExitCode(); {
	case code == 0:
		return "ran", nil
	case code == skippedExitCode:
		return "skipped", nil
	case code == 1 && q.Fail:
		return "failed", nil
	}
	return "", fmt.Errorf("conch once: %w: %q", err, out)
}

// transferTo passes a leadership to the candidate with a value. If there is none, it names the leader's own session.
func transferTo(ctx context.Context, client *sdk.Client, leader *sdk.Leadership, value string) error {
	election, err := client.ShowElection(ctx, leader.Name())
	if err != nil {
		return err
	}
	to := leader.Session().ID()
	for _, c := range election.Candidates {
		if c.Value.String() == value {
			to = c.Session
		}
	}
	return leader.Transfer(ctx, to)
}

// held is a lock or a leadership.
type held interface {
	Token() sdk.Token
	Err() error
	Deadline() time.Time
	Predecessor() sdk.Predecessor
	Proclaim(ctx context.Context, value []byte) error
	EndDelay(ctx context.Context) error
}

func goClient() int {
	client, err := sdk.Dial(context.Background(), sdk.Config{Endpoints: strings.Split(os.Getenv("CONCH_ENDPOINTS"), ",")})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer client.Close()
	claims := map[string]chan wanted{}
	watches := map[string]*watched{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var q wanted
		if err := json.Unmarshal(lines.Bytes(), &q); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		switch q.Do {
		case "get":
			kv, err := client.Get(context.Background(), q.Key)
			if errors.Is(err, sdk.ErrNotFound) {
				kv.Value, err = []byte("none"), nil
			}
			say(q.Claim, string(kv.Value), err)
		case "watch", "observe":
			w := &watched{state: "connected"}
			watches[q.Claim] = w
			go w.follow(client, q)
			say(q.Claim, "started", nil)
		case "once":
			answer, err := runConchOnce(os.Getenv("CONCH"), os.Getenv("CONCH_ENDPOINTS"), q)
			say(q.Claim, answer, err)
		case "resize":
			_, err := client.ResizeSemaphore(context.Background(), q.Name, q.Capacity, "")
			say(q.Claim, "done", err)
		case "seen":
			say(q.Claim, watches[q.Claim].String(), nil)
		case "lock", "elect":
			requests := make(chan wanted)
			claims[q.Claim] = requests
			go func() {
				if err := hold(client, q, requests); err != nil {
					say(q.Claim, "", err)
				}
			}()
		default:
			claims[q.Claim] <- q
		}
	}
	return 0
}

// watched is what a watch or an observer has reported.
type watched struct {
	mu     sync.Mutex
	state  string
	values []string
}

// follow records the values of a key, or of the leaders of an election, until an error.
func (w *watched) follow(client *sdk.Client, q wanted) {
	record := func(value []byte, err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil {
			w.state = err.Error()
		} else if len(value) > 0 {
			w.values = append(w.values, string(value))
		}
	}
	onConnection := sdk.OnConnectionChange(func(err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.state = "connected"; err != nil {
			w.state = "disconnected"
		}
	})
	if q.Do == "observe" {
		for change, err := range client.Observe(context.Background(), q.Name, onConnection) {
			if record(nil, err); change.Leader != nil {
				record(change.Leader.Value, nil)
			}
		}
		return
	}
	for batch, err := range client.Watch(context.Background(), sdk.One(q.Key), sdk.FromRevision(1), onConnection) {
		record(nil, err)
		for _, e := range batch.Events {
			record(e.KV.Value, nil)
		}
	}
}

func (w *watched) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(append([]string{w.state}, w.values...), " ")
}

// hold serves the requests of a claim, also after its release. An error says that it was not granted.
func hold(client *sdk.Client, q wanted, requests <-chan wanted) error {
	ctx := context.Background()
	ttl := 10 * time.Second
	if q.TTLMs != 0 {
		ttl = time.Duration(q.TTLMs) * time.Millisecond
	}
	session, err := client.NewSession(ctx, sdk.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer func() { _ = session.Close(ctx) }() // once more after a release
	var claim held
	var release func(context.Context) error
	if q.Do == "lock" {
		lock, err := session.Lock(ctx, q.Name, q.lockOptions()...)
		if err != nil {
			return err
		}
		claim, release = lock, lock.Unlock
	} else {
		leader, err := session.Campaign(ctx, q.Name, []byte(q.Value), q.campaignOptions()...)
		if err != nil {
			return err
		}
		claim, release = leader, leader.Resign
	}
	say(q.Claim, fmt.Sprint("granted ", claim.Token()), nil)
	var late error // a write that the cell has refused
	for r := range requests {
		switch r.Do {
		case "check":
			say(r.Claim, "held", claim.Err())
		case "remaining":
			left := time.Until(claim.Deadline())
			if claim.Err() != nil {
				left = 0
			}
			say(r.Claim, fmt.Sprint((max(0, left) + time.Millisecond - 1).Milliseconds()), nil) // 0 means that it is lost
		case "names":
			say(r.Claim, strings.Join(claim.(*sdk.Lock).Names(), " "), nil)
		case "predecessor":
			answer := "none"
			if p := claim.Predecessor(); p.Ended != "" {
				answer = fmt.Sprintf("%s:%s", p.Ended, p.Value)
			}
			say(r.Claim, answer, nil)
		case "setValue":
			say(r.Claim, "done", claim.Proclaim(ctx, []byte(r.Value)))
		case "transfer":
			say(r.Claim, "done", transferTo(ctx, client, claim.(*sdk.Leadership), r.Value))
		case "put":
			var options []sdk.PutOption
			if r.Temporary {
				options = append(options, sdk.OwnedBy(session.ID()))
			}
			done, err := session.Txn(ctx, sdk.Txn{
				If: []sdk.Compare{sdk.LockHeld(q.Name, claim.Token())}, Then: []sdk.Op{sdk.PutOp(r.Key, []byte(r.Value), options...)},
			})
			if err == nil && !done.Succeeded {
				late = sdk.ErrNotHolder
				err = late
			}
			say(r.Claim, "done", err)
		case "release":
			err := errors.Join(late, release(ctx), claim.EndDelay(ctx))
			if closed := session.Close(ctx); err == nil {
				err = closed
			}
			say(r.Claim, "released", err)
		}
	}
	return nil
}

// say answers a request, or with the name that other clients have for the error.
func say(claim, answer string, err error) {
	for _, known := range []struct {
		err  error
		name string
	}{
		{sdk.ErrNotHolder, "Lost NOT_HOLDER"}, {sdk.ErrReleased, "Lost NOT_HOLDER"}, {sdk.ErrResigned, "Lost NOT_HOLDER"}, {sdk.ErrBroken, "Lost CLAIM_BROKEN"}, {sdk.ErrSessionExpired, "Lost SESSION_OVER"},
		{sdk.ErrHeld, "NotGranted HELD"}, {sdk.ErrWaitTimedOut, "NotGranted WAIT_TIMED_OUT"}, {sdk.ErrInvalid, "ConchError INVALID_ARGUMENT"},
		{sdk.ErrHoldExpired, "Lost CLAIM_EXPIRED"}, {sdk.ErrTransferred, "Lost CLAIM_TRANSFERRED"}, {sdk.ErrNotFound, "ConchError NOT_FOUND"},
		{sdk.ErrCapacityMismatch, "ConchError CAPACITY_MISMATCH"}, {sdk.ErrAgingMismatch, "ConchError AGING_MISMATCH"},
		{err, fmt.Sprint(err)},
	} {
		if err != nil && errors.Is(err, known.err) {
			answer = known.name
			break
		}
	}
	fmt.Println(claim, answer)
}
