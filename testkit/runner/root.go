package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// account is the ordinary user as whom a runner with root privileges runs the steps.
type account struct {
	name, home string
	uid, gid   uint32
}

// lookUpAccount returns the account with the given name, if this process can switch to that account.
func lookUpAccount(name string) (*account, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("-user requires root")
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("-user: %w", err)
	}
	uid, uidErr := strconv.ParseUint(u.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return nil, fmt.Errorf("-user %s: %w", name, err)
	}
	return &account{name: name, home: u.HomeDir, uid: uint32(uid), gid: uint32(gid)}, nil
}

// environment returns the variables that give a step the account's home directory. Root's steps get them too, so they find
// every package in the account's build cache.
func (a *account) environment() []string {
	return []string{"HOME=" + a.home, "USER=" + a.name, "LOGNAME=" + a.name}
}

// run runs the steps, and returns their results.
func (e *executor) run(ctx context.Context, steps []step) []result {
	if e.account == nil {
		return e.runAll(ctx, steps)
	}
	return e.runWithLeastPrivilege(ctx, steps)
}

// runWithLeastPrivilege runs the steps as the executor's account, and then runs as root what needs root. Root comes last,
// because the account could not replace the files that root writes to the caches.
func (e *executor) runWithLeastPrivilege(ctx context.Context, steps []step) []result {
	results := e.runAll(ctx, slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return s.needsRoot }))
	var rootSteps []step
	for i, r := range results {
		var forRoot []skippedTest
		results[i].skips = nil
		for _, skip := range r.skips {
			if skip.needsRoot() {
				forRoot = append(forRoot, skip)
			} else {
				results[i].skips = append(results[i].skips, skip)
			}
		}
		if len(forRoot) > 0 {
			rootSteps = append(rootSteps, rootStep(r.step, forRoot))
		}
	}
	for _, s := range steps {
		if s.needsRoot {
			rootSteps = append(rootSteps, s)
		}
	}
	return append(results, e.runAll(ctx, rootSteps)...)
}

// rootStep returns a step that runs, as root, only the given tests of step s.
func rootStep(s step, tests []skippedTest) step {
	s.name += "-root"
	s.needsRoot = true
	s.onlyPackages = nil
	var patterns []string
	for _, test := range tests {
		if !slices.Contains(s.onlyPackages, test.Package) {
			s.onlyPackages = append(s.onlyPackages, test.Package)
		}
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(test.Test), "/", "$/^")+"$")
	}
	s.flags = append(slices.Clone(s.flags), "-run="+strings.Join(patterns, "|")) // The last -run flag counts.
	return s
}
