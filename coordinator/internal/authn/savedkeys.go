package authn

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/raftnode/disk"
)

// maxSavedKeysBytes limits the size of a file with signing keys, which is above the limit of an issuer's response.
const maxSavedKeysBytes = 1 << 20

// savedKeys stores the signing keys that were last fetched from each issuer, as one file per issuer in the directory of a cell. The files
// are a cache, so a failure is only logged.
type savedKeys struct {
	auth *Authenticator
	fs   disk.FS
	dir  string

	mu sync.Mutex // held while a file is written or removed
}

// savedKeysFile is the content of a file of savedKeys.
type savedKeysFile struct {
	Fetched time.Time `json:"fetched"`
	// TableChanges is [rbac.Table.Changes] at the time of the fetch.
	TableChanges uint64 `json:"table_changes"`
	KeySet       []byte `json:"jwks"`
}

// SaveIssuerKeysIn lets the authenticator keep the issuers' signing keys in dir, for a restart while an issuer is unreachable. It must be
// called before the authenticator is used.
func (a *Authenticator) SaveIssuerKeysIn(filesystem disk.FS, dir string) {
	a.savedKeys = &savedKeys{auth: a, fs: filesystem, dir: dir}
	a.verifier.UseKeyStore(a.savedKeys)
}

// fileOf returns the issuer's file. Its name depends on the settings that determine the keys, so a changed issuer has no saved keys.
func (s *savedKeys) fileOf(issuer *rbac.Issuer) string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", issuer.Name, issuer.URL, issuer.KeysURL, issuer.CACerts))
	return path.Join(s.dir, fmt.Sprintf("issuer-%x.json", hash[:16]))
}

// Load implements [issuers.KeyStore].
func (s *savedKeys) Load(issuer *rbac.Issuer) (keySet []byte, fetched time.Time) {
	saved, err := s.read(issuer)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.auth.loop.Log.Warn().Str("issuer", issuer.Name).Err(err).Msg("cannot read the saved signing keys of the issuer")
	}
	return saved.KeySet, saved.Fetched
}

func (s *savedKeys) read(issuer *rbac.Issuer) (savedKeysFile, error) {
	f, err := s.fs.Open(s.fileOf(issuer))
	if err != nil {
		return savedKeysFile{}, err
	}
	defer f.Close()
	var saved savedKeysFile
	if err := json.NewDecoder(io.NewSectionReader(f, 0, maxSavedKeysBytes)).Decode(&saved); err != nil {
		return savedKeysFile{}, err
	}
	return saved, nil
}

// Save implements [issuers.KeyStore].
func (s *savedKeys) Save(issuer *rbac.Issuer, keySet []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	table := s.auth.Table()
	if !s.isTrusted(issuer, table) { // the issuer was removed during the fetch
		return
	}
	text, err := json.Marshal(savedKeysFile{Fetched: time.Now(), TableChanges: table.Changes(), KeySet: keySet})
	if err == nil {
		err = datadir.ReplaceFile(s.fs, s.fileOf(issuer), text)
	}
	if err != nil {
		s.auth.loop.Log.Warn().Str("issuer", issuer.Name).Err(err).Msg("cannot save the signing keys of the issuer")
	}
}

func (s *savedKeys) isTrusted(issuer *rbac.Issuer, table *rbac.Table) bool {
	return slices.ContainsFunc(table.Issuers(), func(other *rbac.Issuer) bool { return s.fileOf(other) == s.fileOf(issuer) })
}

// forgetRemoved deletes the keys of the issuers that a change of the permission table has removed, because an issuer is removed when its
// key has leaked. It runs on the loop.
func (s *savedKeys) forgetRemoved(before, after *rbac.Table) {
	if before.Changes() == after.Changes() {
		return
	}
	for _, issuer := range before.Issuers() {
		if !s.isTrusted(issuer, after) {
			s.auth.loop.Go(func(context.Context) { s.remove(issuer, after.Changes()) })
		}
	}
}

// remove deletes an issuer's keys, unless they were fetched after the given table change. That happens when a restart replays the log.
func (s *savedKeys) remove(issuer *rbac.Issuer, tableChanges uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	saved, err := s.read(issuer)
	if errors.Is(err, fs.ErrNotExist) || saved.TableChanges >= tableChanges {
		return
	}
	if err := errors.Join(s.fs.Remove(s.fileOf(issuer)), s.fs.SyncDir(s.dir)); err != nil {
		s.auth.loop.Log.Warn().Str("issuer", issuer.Name).Err(err).Msg("cannot delete the signing keys of a removed issuer")
	}
}
