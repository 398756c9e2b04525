package damage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	// checkInterval is the pause between two checks of the data directory.
	checkInterval = 2 * time.Second
	// tickInterval is how often the monitor updates and announces its findings.
	tickInterval = 250 * time.Millisecond
	// A disk hangs if one step of a check takes hungAfter, and none of the node's syncs completes meanwhile. A slow disk still
	// completes syncs. After hungDespiteSyncsAfter the syncs no longer count, because they may be on another disk.
	hungAfter             = 10 * time.Second
	hungDespiteSyncsAfter = time.Minute
	// maxTextBytes limits the description of a finding.
	maxTextBytes = 400
	// lockFile is the file in the data directory that the monitor rewrites to test the disk.
	lockFile = "lock"
)

// Config configures a [Monitor].
type Config struct {
	FS      disk.FS
	DataDir string
	Log     zerolog.Logger
	// CertificateError returns why the node's certificate files cannot be used, or nil. CheckCertificates does the same after it
	// has read the files again. Both are optional.
	CertificateError, CheckCertificates func() error
}

// Finding is one kind of damage that a node has now.
type Finding struct {
	Kind, Text string // see [api.NodeDamage]
	// cells lists the cells whose files are damaged. It is nil if the damage affects the whole node.
	cells []string
}

// Affects reports whether the damage keeps this node from storing a cell's data safely.
func (f Finding) Affects(cell string) bool {
	return f.Kind != health.DamageCertificates && (f.cells == nil || slices.Contains(f.cells, cell))
}

// Monitor checks the files of one node. Its methods may be called from any goroutine.
type Monitor struct {
	cfg   Config
	files *tracker

	checking atomic.Bool   // a check is in progress
	steps    atomic.Uint64 // counts the completed steps of all checks

	mu                    sync.Mutex
	directory, unwritable *Finding // the results of the last check
	findings              []Finding
}

// NewMonitor returns a monitor that knows no files yet.
func NewMonitor(cfg Config) *Monitor {
	return &Monitor{cfg: cfg, files: &tracker{FS: cfg.FS, root: filepath.Clean(cfg.DataDir), dirs: map[string]*trackedDir{}}}
}

// FS returns the file system through which the node must access its data directory.
func (m *Monitor) FS() disk.FS { return m.files }

// ForgetCell must be called after the node has removed its replica of a cell. Files that were already missing then no longer count.
func (m *Monitor) ForgetCell(cell string) { m.files.forgetCell(cell) }

// Findings returns the current damage, at most one finding of each kind. The caller must not modify the result.
func (m *Monitor) Findings() []Finding {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findings
}

// CheckNow is like [Monitor.Findings], but reads the data directory and the certificate files first. It blocks while the disk hangs.
func (m *Monitor) CheckNow() (findings []Finding) {
	found := m.compareDirectory(func() {})
	if found != nil {
		findings = append(findings, *found)
	}
	for _, f := range m.Findings() {
		if f.Kind == health.DamageDiskHung || f.Kind == health.DamageDiskUnwritable {
			findings = append(findings, f)
		}
	}
	if m.cfg.CheckCertificates != nil {
		if err := m.cfg.CheckCertificates(); err != nil {
			findings = append(findings, Finding{Kind: health.DamageCertificates, Text: shorten(err.Error())})
		}
	}
	return findings
}

// Messages converts findings to their wire format.
func Messages(findings []Finding) (list []*api.NodeDamage) {
	for _, f := range findings {
		list = append(list, &api.NodeDamage{Kind: f.Kind, Text: f.Text})
	}
	return list
}

// Run checks the node's files until ctx ends. It calls announce several times a second while there is damage, and once when the
// damage has ended.
func (m *Monitor) Run(ctx context.Context, announce func([]Finding)) {
	var checks sync.WaitGroup
	defer checks.Wait()
	checks.Go(func() { m.runChecks(ctx) })
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	var stall stallDetector
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		hung := stall.tick(m.checking.Load(), m.steps.Load(), m.files.syncs.Load())
		before, now := m.update(hung)
		m.logChanges(before, now)
		if len(before)+len(now) > 0 {
			announce(now)
		}
	}
}

// runChecks has its own goroutine, because a hung disk blocks it.
func (m *Monitor) runChecks(ctx context.Context) {
	for {
		select {
		case <-time.After(checkInterval):
		case <-ctx.Done():
			return
		}
		m.checking.Store(true)
		m.checkDirectory()
		m.checkWritable()
		m.checking.Store(false)
	}
}

func (m *Monitor) checkDirectory() {
	found := m.compareDirectory(func() { m.steps.Add(1) })
	m.mu.Lock()
	defer m.mu.Unlock()
	m.directory = found
}

// compareDirectory returns how the data directory differs from what the node expects, or nil. It calls progress after each file.
func (m *Monitor) compareDirectory(progress func()) *Finding {
	problems := m.files.check(progress)
	if len(problems) == 0 {
		return nil
	}
	found := &Finding{Kind: health.DamageDataDirectory, Text: shorten(problems[0].text)}
	for _, p := range problems {
		found.cells = append(found.cells, p.cell)
	}
	if slices.Contains(found.cells, "") {
		found.cells = nil
	}
	return found
}

func shorten(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxTextBytes)], "") }

func (m *Monitor) checkWritable() {
	var found *Finding
	err := m.rewriteLockFile()
	m.steps.Add(1)
	if err != nil && !isMissing(err) && !isResourceShortage(err) { // the other checks of the node report these
		found = &Finding{Kind: health.DamageDiskUnwritable, Text: fmt.Sprintf("cannot write to %s: %v", m.cfg.DataDir, cause(err))}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unwritable = found
}

// rewriteLockFile writes the first byte of the lock file again, and syncs it. That needs no disk space, and changes no content.
func (m *Monitor) rewriteLockFile() error {
	file, err := m.cfg.FS.Open(filepath.Join(m.files.root, lockFile))
	if err != nil {
		return err
	}
	defer file.Close()
	// Opening the file has checked its permissions. On SMB, I/O through any descriptor but the lock's own fails: see flock(2).
	if locked := m.files.lockHandle.Load(); locked != nil {
		file = *locked
	}
	first := []byte{'\n'}
	if _, err := file.ReadAt(first, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if _, err := file.WriteAt(first, 0); err != nil {
		return err
	}
	m.steps.Add(1)
	return file.Sync()
}

// update collects the current findings, and returns them together with the previous ones.
func (m *Monitor) update(hung bool) (before, now []Finding) {
	var rejected error
	if m.cfg.CertificateError != nil {
		rejected = m.cfg.CertificateError()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.directory != nil {
		now = append(now, *m.directory)
	}
	if hung {
		text := fmt.Sprintf("the disk of %s has not responded for more than %v", m.cfg.DataDir, hungAfter)
		now = append(now, Finding{Kind: health.DamageDiskHung, Text: text})
	}
	if m.unwritable != nil {
		now = append(now, *m.unwritable)
	}
	if rejected != nil {
		now = append(now, Finding{Kind: health.DamageCertificates, Text: rejected.Error()})
	}
	for i, f := range now {
		now[i].Text = shorten(f.Text)
	}
	before, m.findings = m.findings, now
	return before, now
}

func (m *Monitor) logChanges(before, now []Finding) {
	for _, f := range now {
		if !slices.ContainsFunc(before, func(old Finding) bool { return old.Kind == f.Kind && old.Text == f.Text }) {
			m.cfg.Log.Error().Str("kind", f.Kind).Str("reason", f.Text).Msg("this node is damaged, and may be unable to start again")
		}
	}
	for _, old := range before {
		if !slices.ContainsFunc(now, func(f Finding) bool { return f.Kind == old.Kind }) {
			m.cfg.Log.Info().Str("kind", old.Kind).Msg("the damage is repaired")
		}
	}
}

// stallDetector measures how long a check has made no progress. It counts ticks instead of reading a clock, so that time in which
// the process was paused or starved of CPU does not count.
type stallDetector struct {
	steps, syncs             uint64
	withoutStep, withoutSync time.Duration
}

// tick reports whether the disk hangs.
func (d *stallDetector) tick(checking bool, steps, syncs uint64) bool {
	d.withoutStep += tickInterval
	d.withoutSync += tickInterval
	if !checking || steps != d.steps {
		d.withoutStep, d.withoutSync = 0, 0
	}
	if syncs != d.syncs {
		d.withoutSync = 0
	}
	d.steps, d.syncs = steps, syncs
	return d.withoutSync >= hungAfter || d.withoutStep >= hungDespiteSyncsAfter
}
