package crontab

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/internal/errcode"
	"github.com/conch-lock/conch/internal/issuerprobe"
	"github.com/conch-lock/conch/sdk"
)

var (
	errDenied  = &sdk.Error{Code: errcode.PermissionDenied, Message: "the name is denied"}
	errRevoked = &sdk.Error{Code: errcode.Unauthenticated, Message: "the token is revoked"}
)

func (r *fakeReplica) Send(_ *Job, address, subject, text string) {
	r.cluster.set(func() { r.cluster.mails = append(r.cluster.mails, address+": "+subject+"\n"+text) })
}

func (r *fakeReplica) IsFailureReported(address string) (isTold bool) {
	r.cluster.set(func() { isTold = r.cluster.told[address] })
	return isTold
}

func (r *fakeReplica) SetFailureReported(address string, isTold bool) error {
	r.cluster.set(func() { r.cluster.told[address] = isTold })
	return nil
}

// expectMails lets the time pass, and checks the new mails in the order of their addresses. Each must contain all lines of its text.
func (c *fakeCluster) expectMails(sinceMidnight string, want ...string) {
	c.t.Helper()
	c.advanceTo(sinceMidnight)
	var got []string
	c.set(func() { got, c.mails = slices.Sorted(slices.Values(c.mails)), nil })
	matches := func(mail, parts string) bool {
		return !slices.ContainsFunc(strings.Split(parts, "\n"), func(part string) bool { return !strings.Contains(mail, part) })
	}
	if !slices.EqualFunc(got, want, matches) {
		c.t.Errorf("at %s, the new mails are %q, want %q", sinceMidnight, got, want)
	}
}

func TestDeniedJobAlertsThroughFirstAllowedJob(t *testing.T) {
	for _, name := range []string{"backup", "readable"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				c.denials = map[string]error{name: errDenied}
				c.startReplica("web", line(name, nightly, "1s 0")+line("a/1", nightly, "1s 0")+line("a/2", nightly, "1s 0"), 0)
				for _, at := range []string{"25s", "4m", "30m"} {
					c.expectProblem(at, "a/1", `on "web" that is denied access to "`+name)
				}
				c.expectProblem("30m", "a/2", "")
				c.set(func() { c.denials = nil })
				c.expectProblem("31m5s", "a/1", "")
			})
		})
	}
}

func TestReplicaMailsOnceWhenItCannotWorkAndOnceWhenItWorksAgain(t *testing.T) {
	for cause, set := range map[string]func(r *fakeReplica, isFailing bool){
		"no endpoint":          failReadsWith(sdk.ErrUnreachable),
		"the token is revoked": failReadsWith(errRevoked),
		"the name is denied":   failReadsWith(errDenied),
		"its calls end": func(r *fakeReplica, isFailing bool) {
			r.setFault(map[bool]fault{true: callRejected}[isFailing])
		},
	} {
		t.Run(cause, func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				const hourly = "10 * * * *"
				r := c.startReplica("web", line("quiet", hourly, "1s 0")+"MAILTO=ops\n"+line("a", hourly, "1s 0")+
					"MAILTO=dev,ops\n"+line("b", hourly, "1s 0"), 0)
				c.advanceTo("5m")
				set(r, true)
				c.expectMails("19m")
				c.expectMails("22m", "dev: this machine could not run\nb: "+cause, "ops: this machine could not run\n: "+cause)
				c.expectMails("2h30m")
				set(r, false)
				c.expectMails("3h11m", "dev: this machine can run its jobs again", "ops: this machine can run its jobs again")
				c.expectMails("5h")
			})
		})
	}
}

func failReadsWith(err error) func(r *fakeReplica, isFailing bool) {
	return func(r *fakeReplica, isFailing bool) {
		r.cluster.set(func() { r.cluster.readErr = map[bool]error{true: err}[isFailing] })
	}
}

func TestOutageWithinGraceTimeSendsNoMail(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.readErr = sdk.ErrUnreachable
		c.startReplica("web", "MAILTO=ops\n"+line("job", "10 * * * *", "1s 0"), 0)
		c.advanceTo("18m")
		c.set(func() { c.readErr = nil })
		c.expectMails("1h")
	})
}

func TestReplicaExitsAtStartOnlyIfEveryJobIsDefinitelyDenied(t *testing.T) {
	withoutIssuer := fmt.Errorf("%w: %w", errRevoked, issuerprobe.ErrFetchFailed)
	for name, test := range map[string]struct {
		first, second error
		exits         bool
	}{
		"both are denied":           {errDenied, errDenied, true},
		"the token is revoked":      {errRevoked, errRevoked, true},
		"one is denied":             {errDenied, nil, false},
		"the cluster is down":       {sdk.ErrUnreachable, sdk.ErrUnreachable, false},
		"the issuer is unreachable": {withoutIssuer, withoutIssuer, false},
		"the token is unreadable":   {sdk.ErrUnauthenticated, sdk.ErrUnauthenticated, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				c.denials = map[string]error{"a": test.first, "b": test.second}
				r := c.startReplica("web", line("a", nightly, "1s 0")+line("b", nightly, "1s 0"), 0)
				c.advanceTo("5m")
				r.signal(syscall.SIGTERM)
				<-r.done
				if exits := r.err != nil; exits != test.exits {
					t.Errorf("Run returned the error %v, want an error: %t", r.err, test.exits)
				}
			})
		})
	}
}

func TestRestartLoopSendsOneMail(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := "MAILTO=ops\n" + line("readable", nightly, "1s 0")
		c.denials = map[string]error{"readable": errDenied}
		for range 3 {
			r := c.startReplica("web", text, 0)
			<-r.done
			if !errors.Is(r.err, sdk.ErrPermissionDenied) {
				t.Errorf("Run returned the error %v, want the denial", r.err)
			}
		}
		c.expectMails("1m", "ops: this machine could not run 1 job\nreadable: the name is denied\nhas exited")
		c.set(func() { c.denials = nil })
		c.startReplica("web", text, 0)
		c.expectMails("2m", "ops: this machine can run its jobs again")
	})
}
