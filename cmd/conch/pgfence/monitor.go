package pgfence

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"
)

// This file repeats the advances that the database has lost in a failover or a restore.

const (
	checkInterval = 10 * time.Second
	// checkTimeout limits the search for lost advances, and each repetition.
	checkTimeout = 15 * time.Second
	// The monitor warns when failuresBeforeWarning checks in a row have failed, and again after every failuresPerWarning.
	failuresBeforeWarning, failuresPerWarning = 3, 60
)

// watchedHolder is a holder whose command is running.
type watchedHolder struct {
	Holder
	isHeld func() bool
}

// Watch repeats the holder's advance whenever the database has lost it and isHeld reports true. It returns when ctx ends.
func (f *Fencer) Watch(ctx context.Context, h Holder, isHeld func() bool) {
	watched := &watchedHolder{h, func() bool { return ctx.Err() == nil && isHeld() }}
	f.monitor.add(watched)
	<-ctx.Done()
	f.monitor.remove(watched)
}

// monitor checks all holders of a process together. Its goroutine runs while there is a holder.
type monitor struct {
	check func(context.Context, []*watchedHolder) error
	warn  func(text string)

	mu      sync.Mutex
	holders map[*watchedHolder]bool
	stop    func() // ends the goroutine, and waits for it
}

func (m *monitor) add(h *watchedHolder) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.holders[h] = true
	if len(m.holders) > 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { m.run(ctx) })
	m.stop = func() {
		cancel()
		wg.Wait()
	}
}

func (m *monitor) remove(h *watchedHolder) {
	m.mu.Lock()
	delete(m.holders, h)
	wasLast, stop := len(m.holders) == 0, m.stop
	m.mu.Unlock()
	if wasLast {
		stop()
	}
}

func (m *monitor) run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for failures := 0; ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		m.mu.Lock()
		holders := slices.Collect(maps.Keys(m.holders)) // In random order, one blocked fence cannot starve the others.
		m.mu.Unlock()
		err := m.check(ctx, holders)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		failures++
		if failures%failuresPerWarning == failuresBeforeWarning {
			m.warn(fmt.Sprint("cannot confirm that the fence is still advanced: ", err))
		}
	}
}

// repeatLostAdvances reads the holders' fences with one query, and advances the fences that are missing or too low.
func (f *Fencer) repeatLostAdvances(ctx context.Context, holders []*watchedHolder) error {
	searchCtx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	db, err := openDatabase(searchCtx, f.getenv, "", f.warnings.warn)
	if err != nil {
		return err
	}
	defer db.close()
	if err := db.checkRestored(searchCtx); err != nil {
		return err
	}
	stored, err := db.readFences(searchCtx, holders)
	if err != nil {
		return err
	}
	var firstErr error
	for _, h := range holders {
		for _, name := range h.Names {
			if stored[name] < int64(h.Token) && h.isHeld() {
				firstErr = cmp.Or(firstErr, f.repeatAdvance(ctx, db, h.Holder, name))
			}
		}
	}
	return firstErr
}

func (f *Fencer) repeatAdvance(ctx context.Context, db *database, h Holder, name string) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := db.advance(ctx, h, name); err != nil {
		return err
	}
	f.warnings.warn(fmt.Sprintf("fence: %q: advanced again to token %v, which PostgreSQL had lost, as after a failover or a restore; "+
		"a stale holder could write until now", name, h.Token))
	return nil
}

// readFences returns the stored token of each of the holders' names that has a fence.
func (db *database) readFences(ctx context.Context, holders []*watchedHolder) (map[string]int64, error) {
	names := []string{}
	for _, h := range holders {
		names = append(names, h.Names...)
	}
	list, _ := json.Marshal(names) // Strings always encode.
	const statement = "SELECT resource, token FROM @schema@.conch_fence WHERE resource = ANY (ARRAY(SELECT json_array_elements_text($1)))"
	rows, err := db.queryRows(ctx, statement, string(list))
	stored := map[string]int64{}
	for _, row := range rows {
		stored[string(row[0])], _ = strconv.ParseInt(string(row[1]), 10, 64) // The column is a BIGINT.
	}
	return stored, err
}
