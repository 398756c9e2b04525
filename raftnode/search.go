package raftnode

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A member that finds no leader may only have been away: the others can all have been replaced since, and have new ids
// and addresses. Or there is nothing to find, since a majority is lost, or the cell began anew without this node. So it
// asks all nodes that it knows, follows them to the present members, and otherwise says what to do.

const (
	lookEvery   = time.Second
	searchAfter = 3 * time.Second // without a leader; an election takes less
	searchEvery = 5               // of lookEvery
)

// look looks after the group beside its turns, until it ends.
func (g *Group) look() {
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	var twins suspicion
	for leaderless := 0; ; {
		select {
		case <-ticker.C:
		case <-g.ctx.Done():
			return
		}
		if !g.begun.Load() {
			continue
		}
		twins.check(g.ctx, g.host)
		s := g.Status()
		if s.Leader != 0 || len(s.Members) == 0 {
			leaderless = 0
			g.trouble.Store(nil)
			continue
		}
		if leaderless++; leaderless >= int(searchAfter/lookEvery) && leaderless%searchEvery == int(searchAfter/lookEvery)%searchEvery {
			g.search(s)
		}
	}
}

// search asks the other nodes for the present members, and notes what this one can do.
func (g *Group) search(s Status) {
	h := g.host
	b, err := json.Marshal(question{Stage: stageMember, Name: h.cfg.Identity.Name})
	if err != nil {
		return
	}
	answers, done := h.askAll(g.ctx, g.id, b)
	defer done()
	found := finding{self: h.cfg.Identity, dir: h.cfg.Dir, members: s.Members, directoryOf: h.admission.directoryOf}
	for a := range answers {
		found.add(a)
	}
	if g.ctx.Err() != nil {
		return
	}
	if found.former != "" && !found.known {
		h.fail(fmt.Errorf("%w, according to %s; %s", ErrRemoved, found.former, comeBack(h.cfg.Identity.Name)))
		return
	}
	if err := h.follow(found.places); err != nil {
		h.fail(err)
		return
	}
	trouble := found.trouble()
	if old := g.trouble.Swap(&trouble); trouble != "" && (old == nil || *old != trouble) {
		g.log.Warn().Str("reason", trouble).Msg("no leader found")
	}
}

// follow notes where the present members are, and connects to them.
func (h *Host) follow(members []Member) error {
	changed := false
	for _, m := range members {
		if m.ID == 0 || m.ID == h.cfg.Identity.Node || m.Address == "" || len(m.Address) > maxAddress || len(m.Name) > maxName || h.Removed(m.ID) {
			continue
		}
		if h.admission.whereabouts(m.ID).Start > 0 {
			continue // it said so itself
		}
		noted, err := h.admission.moved(m.ID, whereabouts{Name: m.Name, Address: m.Address})
		if err != nil {
			return err
		}
		changed = changed || noted
	}
	if changed {
		h.setPeers()
	}
	return nil
}

// finding is what a member without a leader has found out.
type finding struct {
	self        Identity
	dir         string
	members     []Member // as this node knows them
	directoryOf func(NodeID) (uint64, bool)

	known    bool     // a member of the group knows this node
	places   []Member // the members that it told
	former   string   // a member that says that this node was removed
	foreign  string   // a member of a cell that this node never belonged to
	answered []string // names of nodes
	emptied  []string // voters that run without their data
}

func (f *finding) add(a answer) {
	f.answered = append(f.answered, a.Name)
	switch {
	case a.Stage == stageMember && a.Knows == knowsMember:
		f.known = true
		f.places = append(f.places, membersOf(a.Places)...)
	case a.Stage == stageMember && a.Former:
		f.former = a.Name
	case a.Stage == stageMember:
		f.foreign = a.Name
	case a.Stage == stageEmpty || a.Stage == stageAgreed || a.Stage == stageJoining:
		for _, m := range f.members {
			if _, met := f.directoryOf(m.ID); met && m.Name == a.Name && !m.Learner && !slices.Contains(f.emptied, a.Name) {
				f.emptied = append(f.emptied, a.Name)
			}
		}
	}
}

// trouble says why there is no leader, and what to do; empty: there will be one.
func (f *finding) trouble() string {
	voters := 0
	var away []string
	for _, m := range f.members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID != f.self.Node && !slices.Contains(f.answered, m.Name) {
			away = append(away, m.Name)
		}
	}
	slices.Sort(f.emptied)
	slices.Sort(away)
	recover := fmt.Sprintf("stop %s and run on its machine: conch members recover --data-dir %s", f.self.Name, f.dir)
	emptied := strings.Join(f.emptied, ", ") + " has lost its data"
	if len(f.emptied) > 1 {
		emptied = strings.Join(f.emptied, ", ") + " have lost their data"
	}
	switch {
	case f.foreign != "" && !f.known:
		return fmt.Sprintf("the cluster of %s does not know this node: it was restored from a backup or recreated after the data in %s was written. "+
			"To join it, start this node with an empty directory", f.foreign, f.dir)
	case voters-len(f.emptied) <= voters/2:
		return fmt.Sprintf("quorum lost: %s. Mount the disks again; if the data is permanently lost, %s", emptied, recover)
	case voters-len(f.emptied)-len(away) <= voters/2:
		text := "quorum lost: start " + strings.Join(away, ", ")
		if len(f.emptied) > 0 {
			text += "; " + emptied
		}
		return text + "; if their data is permanently lost, " + recover
	}
	return ""
}
