package locks

import (
	"slices"
	"sort"

	"github.com/conch-lock/conch/sessions"
)

// maxRefsPerPage limits how much memory one change of a claimRefs moves or allocates.
const maxRefsPerPage = 128

// claimRef leads from a session to the lock of one of its claims. It has no pointer, so the garbage collector does not scan it.
type claimRef struct {
	sequence sessions.Sequence
	order    uint64
	queued   int64  // Claim.Queued, which the lock's record lacks
	nameEnd  uint32 // the end of the lock's name in refPage.names; the name begins where the previous name ends
}

// claimRefs is a compact list of some claims of one session. It is sorted both by sequence and by order of acceptance. A nil list is
// empty, and can be read.
type claimRefs struct {
	pages []refPage // no page is empty
}

type refPage struct {
	refs  []claimRef
	names []byte
}

// search returns the position that a sequence has, or would get. The list must not be empty.
func (l *claimRefs) search(sequence sessions.Sequence) (page, index int) {
	page = sort.Search(len(l.pages)-1, func(i int) bool { return l.pages[i+1].refs[0].sequence > sequence })
	refs := l.pages[page].refs
	return page, sort.Search(len(refs), func(i int) bool { return refs[i].sequence >= sequence })
}

// find returns the reference with a sequence, and the name of its lock. The name is valid until the list changes.
func (l *claimRefs) find(sequence sessions.Sequence) (ref claimRef, name []byte, ok bool) {
	if l == nil || len(l.pages) == 0 {
		return claimRef{}, nil, false
	}
	page, i := l.search(sequence)
	p := &l.pages[page]
	if i == len(p.refs) || p.refs[i].sequence != sequence {
		return claimRef{}, nil, false
	}
	return p.refs[i], p.name(i), true
}

// insert adds a reference. It returns false, and changes nothing, if no position keeps both the sequences and the orders strictly
// increasing.
func (l *claimRefs) insert(ref claimRef, name Name) bool {
	if len(l.pages) == 0 {
		l.pages = make([]refPage, 1)
	}
	page, i := l.search(ref.sequence)
	p := &l.pages[page]
	following := p.refs[i:]
	if len(following) == 0 && page+1 < len(l.pages) {
		following = l.pages[page+1].refs
	}
	if i > 0 && p.refs[i-1].order >= ref.order {
		return false
	}
	if len(following) > 0 && (following[0].sequence == ref.sequence || following[0].order <= ref.order) {
		return false
	}
	p.insert(i, ref, name)
	if n := len(p.refs); n == maxRefsPerPage {
		l.pages = slices.Replace(l.pages, page, page+1, p.clone(0, n/2), p.clone(n/2, n))
	}
	return true
}

// remove removes the reference with a sequence, which must exist.
func (l *claimRefs) remove(sequence sessions.Sequence) {
	page, i := l.search(sequence)
	p := &l.pages[page]
	p.remove(i)
	switch n := len(p.refs); {
	case n == 0:
		l.pages = slices.Delete(l.pages, page, page+1)
	case n < cap(p.refs)/4:
		*p = p.clone(0, n)
	}
}

// all yields each reference and the name of its lock, oldest first.
func (l *claimRefs) all(yield func(claimRef, Name) bool) {
	if l == nil {
		return
	}
	for _, p := range l.pages {
		for i, ref := range p.refs {
			if !yield(ref, Name(p.name(i))) {
				return
			}
		}
	}
}

// countNewer returns how many references were accepted after the given order, but at most limit.
func (l *claimRefs) countNewer(order uint64, limit int) (count int) {
	if l == nil {
		return 0
	}
	for _, p := range slices.Backward(l.pages) {
		for _, ref := range slices.Backward(p.refs) {
			if ref.order <= order || count == limit {
				return count
			}
			count++
		}
	}
	return count
}

func (p *refPage) nameStart(i int) uint32 {
	if i == 0 {
		return 0
	}
	return p.refs[i-1].nameEnd
}

func (p *refPage) name(i int) []byte { return p.names[p.nameStart(i):p.refs[i].nameEnd] }

func (p *refPage) insert(i int, ref claimRef, name Name) {
	ref.nameEnd = p.nameStart(i)
	p.names = slices.Insert(p.names, int(ref.nameEnd), []byte(name)...)
	p.refs = slices.Insert(p.refs, i, ref)
	p.shiftNames(i, len(name))
}

func (p *refPage) remove(i int) {
	start, end := int(p.nameStart(i)), int(p.refs[i].nameEnd)
	p.names = slices.Delete(p.names, start, end)
	p.refs = slices.Delete(p.refs, i, i+1)
	p.shiftNames(i, start-end)
}

// clone returns a page with the references in [from, to), without spare capacity.
func (p *refPage) clone(from, to int) refPage {
	part := refPage{refs: slices.Clone(p.refs[from:to]), names: slices.Clone(p.names[p.nameStart(from):p.nameStart(to)])}
	part.shiftNames(0, -int(p.nameStart(from)))
	return part
}

// shiftNames records that the names from index first on have moved by so many bytes.
func (p *refPage) shiftNames(first, bytes int) {
	refs := p.refs[first:]
	for i := range refs {
		refs[i].nameEnd += uint32(bytes)
	}
}
