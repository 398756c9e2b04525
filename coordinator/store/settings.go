package store

// Settings holds the quota and the history retention limits, which can change at run time. See Options for their meaning.
type Settings struct {
	QuotaBytes    int64
	KeepRevisions uint64
	KeepMillis    int64
}

// Settings returns the current quota and retention limits.
func (s *Store) Settings() Settings {
	return Settings{QuotaBytes: s.options.QuotaBytes, KeepRevisions: s.options.KeepRevisions, KeepMillis: s.options.KeepMillis}
}

// Configure changes the settings. They are not part of a snapshot: after Restore, the caller
// sets them again with Resume.
func (s *Store) Configure(to Settings) {
	s.Resume(to)
	s.resize(0)
}

// Resume restores the settings that applied when a snapshot was taken. Unlike Configure, it leaves Full unchanged.
func (s *Store) Resume(to Settings) {
	s.options.QuotaBytes, s.options.KeepRevisions, s.options.KeepMillis = to.QuotaBytes, to.KeepRevisions, to.KeepMillis
}

// Shares is a breakdown of the store's size (Bytes) by kind of data.
type Shares struct {
	Keys, Locks, Elections int64 // size of the current records of each space
	History                int64
	Sessions               int64 // size of the sessions, with their cached replies, waiting claims and candidates
}

// Shares returns the current breakdown of the store's size.
func (s *Store) Shares() Shares {
	h := &s.history
	x := Shares{Keys: s.spaceBytes[Keys], Locks: s.spaceBytes[Locks] + s.spaceBytes[Holders], Elections: s.spaceBytes[Elections]}
	x.History = h.closedBytes + int64(len(h.closedChunks))*(rowOverhead+chunkKeyBytes) + int64(h.openBytes())
	if h.truncatedMillis != nil {
		x.History += truncatedChunkKeyBytes - chunkKeyBytes
	}
	x.Sessions = s.Bytes() - x.Keys - x.Locks - x.Elections - x.History
	return x
}
