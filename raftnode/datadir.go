package raftnode

import (
	crand "crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/raftnode/disk"
)

// identityFile is the file in a data directory that names the node that owns the directory.
const identityFile = "identity"

// RecoveredDir is the subdirectory of a data directory that holds the recovered data until the recovery is complete.
const RecoveredDir = "recovered"

// RestoringFile marks a data directory whose restore is unfinished. A restore creates this file before any other, and renames it to
// identityFile as its last step.
const RestoringFile = "restoring"

// uploadsDir is the subdirectory of a data directory in which a restore stores the backups of other cells.
const uploadsDir = "uploads"

const maxIdentityBytes = 256 << 10

// storedIdentity is the content of identityFile. Ids are hexadecimal strings, because they do not fit into a JSON number.
type storedIdentity struct {
	Version   int    `json:"version"`
	Cluster   string `json:"cluster"`
	Node      string `json:"node"`
	Name      string `json:"name"`
	Directory string `json:"directory"`
	// MinLevel is the lowest feature level that a binary must support to open the directory; see [Host.RaiseFloor]. Version 1 of
	// the file does not have this field.
	MinLevel int `json:"floor,omitempty"`
	// InitializedCells lists the cells that have had data in this directory. If the log of such a cell is missing, the log was
	// lost.
	InitializedCells []string `json:"begun,omitempty"`
	// Joined is set if the node was added to an existing group. The node ID is then derived from the directory ID instead of the
	// name.
	Joined bool `json:"joined,omitempty"`
	// Learner is set if the node remains a non-voter until an operator promotes it.
	Learner bool `json:"learner,omitempty"`
	// Removed is set if the node was removed from its group. The node can never start with this directory again.
	Removed bool `json:"removed,omitempty"`
	// DivergedIndex is the log index at which this node's state was found to differ from the majority's, or 0.
	DivergedIndex uint64 `json:"differs,omitempty"`
	// Incarnations and PlacementVersion are the stored state of [Incarnations].
	Incarnations     []Incarnation `json:"stays,omitempty"`
	PlacementVersion uint64        `json:"seen,omitempty"`
}

// dataDir is the data directory of this node.
type dataDir struct {
	fs   disk.FS
	path string
	self Identity // includes the directory ID

	mu     sync.Mutex // held while the file is written
	stored storedIdentity
}

// openDataDir initializes a new data directory for this node. For an existing directory, it checks that the directory belongs to
// this node and that a binary with the given feature level may open it.
func openDataDir(filesystem disk.FS, dir string, self Identity, level int) (*dataDir, error) {
	d := &dataDir{fs: filesystem, path: dir, self: self}
	found, err := d.readIdentity()
	if errors.Is(err, fs.ErrNotExist) {
		return d, d.create()
	}
	if err != nil {
		return nil, err
	}
	if found.Cluster != self.Cluster || (found.Node != self.Node && !(d.stored.Joined && found.Name == self.Name)) {
		return nil, fmt.Errorf("%w: %s belongs to node %v (%q) of cluster %x, but this is node %v (%q) of cluster %x; nothing was changed: check --data-dir, --name and --cluster",
			ErrWrongDir, dir, found.Node, found.Name, found.Cluster, self.Node, self.Name, self.Cluster)
	}
	if d.stored.MinLevel > level {
		return nil, fmt.Errorf("%w: %s requires feature level %d, but this binary supports up to level %d; nothing was changed: use the version that ran here before, or a newer one",
			ErrOldBinary, dir, d.stored.MinLevel, level)
	}
	if d.stored.Removed {
		return nil, fmt.Errorf("%w (data directory %s); %s", ErrRemoved, dir, rejoinHint(self.Name))
	}
	if d.stored.DivergedIndex != 0 {
		return nil, d.divergedError()
	}
	d.self.Node, d.self.Directory = found.Node, found.Directory
	return d, nil
}

// Owner describes the node that a data directory belongs to.
type Owner struct {
	Name  string
	Cells []string // the cells of the managed groups whose data the directory has
	// Directory is the random ID of the directory, or 0 if it has no data yet.
	Directory uint64
	// HasImportedData is set if the directory's first data came from a backup or from a leader, and not from a bootstrap.
	HasImportedData bool
}

// ReadOwner reads the identity of a data directory. It does not lock the directory, so the node may be running.
func ReadOwner(filesystem disk.FS, dir string) (Owner, error) {
	d := &dataDir{fs: filesystem, path: dir}
	identity, err := d.readIdentity()
	owner := Owner{Name: identity.Name}
	if len(d.stored.InitializedCells) > 0 {
		owner.Directory, owner.HasImportedData = identity.Directory, d.stored.Joined
	}
	for _, x := range d.stored.Incarnations {
		if x.Begun && !x.Condemned {
			owner.Cells = append(owner.Cells, x.Cell)
		}
	}
	return owner, err
}

// rejoinHint tells the operator how to add a removed node again.
func rejoinHint(name string) string {
	return "to add it again, start it with an empty directory and run: " + shellcmd.Format("conch members add %s ADDRESS", name)
}

// assignJoinID durably gives the node an ID derived from the directory ID, with which the node can join an existing group. The
// ID derived from the node's name may belong to a former member, whose votes and acknowledgements are not in this directory.
// changed reports whether the node ID is new.
func (d *dataDir) assignJoinID(level int, learner bool) (id NodeID, changed bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	id = d.derivedNodeID()
	if d.stored.Joined && d.stored.MinLevel >= level && d.stored.Learner == learner {
		return id, false, nil
	}
	before := d.stored
	changed = !d.stored.Joined
	d.stored.Node, d.stored.Joined, d.stored.Learner = id.encoded(), true, learner
	d.stored.Version, d.stored.MinLevel = 2, max(d.stored.MinLevel, level)
	if err := d.writeIdentity(); err != nil {
		d.stored = before
		return 0, false, err
	}
	return id, changed, nil
}

func (d *dataDir) joined() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored.Joined
}

// belongsTo reports whether the directory still belongs to the given node ID. [dataDir.assignJoinID] changes the ID.
func (d *dataDir) belongsTo(id NodeID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored.Node == id.encoded()
}

// markRemoved durably records that the node was removed from its group.
func (d *dataDir) markRemoved() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stored.Removed = true
	return d.writeIdentity()
}

// markDiverged durably records that this node's state differed from the majority's at the given log index. It always returns an
// error, with which the node stops.
func (d *dataDir) markDiverged(index uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stored.DivergedIndex = index
	return errors.Join(d.divergedError(), d.writeIdentity())
}

func (d *dataDir) divergedError() error {
	return fmt.Errorf("%w at entry %d; to resynchronize it, empty %s, start the node and run: %s",
		ErrStateDiverged, d.stored.DivergedIndex, d.path, shellcmd.Format("conch members replace %s", d.self.Name))
}

// create writes the identity file of a new data directory, with a random directory ID.
func (d *dataDir) create() error {
	if d.hasUnfinishedRestore() {
		return fmt.Errorf(
			"raftnode: a restore into %s is unfinished; nothing was changed: run conch snapshot restore again, or empty the directory",
			d.path)
	}
	_, err := d.fs.List(path.Join(d.path, cellsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("raftnode: cannot list %s: %w", d.path, err)
	}
	if err == nil {
		return fmt.Errorf("raftnode: %s contains data, but the node's identity file %q is missing; nothing was changed: restore the file, or use another directory",
			d.path, identityFile)
	}
	if _, err := d.fs.List(path.Join(d.path, RecoveredDir)); err == nil {
		return fmt.Errorf("raftnode: a recovery of %s was interrupted; nothing was changed: run conch members recover again", d.path)
	}
	if err := d.generateIdentity(); err != nil {
		return err
	}
	return d.writeIdentity()
}

// hasUnfinishedRestore reports whether a directory without an identity file has the files of a restore. Versions up to 1.1.0 write no
// RestoringFile, and write uploadsDir before cellsDir.
func (d *dataDir) hasUnfinishedRestore() bool {
	names, _ := d.fs.List(d.path) // writing the identity file reports an unusable directory
	if slices.Contains(names, RestoringFile) {
		return true
	}
	_, uploadsErr := d.fs.List(path.Join(d.path, uploadsDir))
	_, cellsErr := d.fs.List(path.Join(d.path, cellsDir))
	return uploadsErr == nil && cellsErr != nil
}

// generateIdentity initializes the identity of a new directory in memory, with a random directory ID.
func (d *dataDir) generateIdentity() error {
	var b [8]byte
	if _, err := crand.Read(b[:]); err != nil {
		return fmt.Errorf("raftnode: cannot generate a random id for the data directory: %w", err)
	}
	d.self.Directory = binary.LittleEndian.Uint64(b[:]) | 1
	d.stored = storedIdentity{
		Version: 1, Cluster: strconv.FormatUint(d.self.Cluster, 16), Node: d.self.Node.encoded(), Name: d.self.Name,
		Directory: strconv.FormatUint(d.self.Directory, 16),
	}
	return nil
}

// derivedNodeID returns a node ID that is derived from the directory ID instead of the node's name.
func (d *dataDir) derivedNodeID() NodeID { return NodeID(d.self.Directory>>2 | 1) }

func (d *dataDir) readIdentity() (Identity, error) {
	name := path.Join(d.path, identityFile)
	s := &d.stored
	if err := readChecksummedJSON(d.fs, name, maxIdentityBytes, s); err != nil {
		return Identity{}, err
	}
	if s.Version < 1 || s.Version > 2 {
		return Identity{}, fmt.Errorf(
			"raftnode: %s has format version %d, but this binary reads up to version 2: use the binary that wrote it, or a newer one",
			name, s.Version)
	}
	cluster, err1 := strconv.ParseUint(s.Cluster, 16, 64)
	node, err2 := strconv.ParseUint(s.Node, 16, 64)
	directory, err3 := strconv.ParseUint(s.Directory, 16, 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return Identity{}, fmt.Errorf("raftnode: %s: %w", name, err)
	}
	return Identity{Cluster: cluster, Node: NodeID(node), Name: s.Name, Directory: directory}, nil
}

func (d *dataDir) writeIdentity() error {
	return writeChecksummedJSON(d.fs, d.path, identityFile, d.stored)
}

// raiseMinLevel durably records that only binaries that support the given feature level may open the directory. Older binaries,
// which ignore the level, reject version 2 of the identity file.
func (d *dataDir) raiseMinLevel(level int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if level <= d.stored.MinLevel {
		return nil
	}
	before := d.stored
	d.stored.Version, d.stored.MinLevel = 2, level
	if err := d.writeIdentity(); err != nil {
		d.stored = before
		return err
	}
	return nil
}

func (d *dataDir) minLevel() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored.MinLevel
}

// cellInitialized reports whether the cell has ever had data in this directory.
func (d *dataDir) cellInitialized(cell string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.stored.InitializedCells, cell)
}

// markCellInitialized durably records that the cell has data in this directory.
func (d *dataDir) markCellInitialized(cell string) error {
	if d.cellInitialized(cell) {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stored.InitializedCells = append(d.stored.InitializedCells, cell)
	return d.writeIdentity()
}

// A checksummed file has two lines: a value as human-readable JSON, and the CRC32C of the first line in hexadecimal.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// readChecksummedJSON verifies a checksummed file of at most maxBytes and decodes its value into v.
func readChecksummedJSON(filesystem disk.FS, name string, maxBytes int64, v any) error {
	f, err := filesystem.Open(name)
	if err != nil {
		return fmt.Errorf("raftnode: cannot read %s: %w", name, err)
	}
	defer f.Close()
	size, err := f.Size()
	if err == nil && size > maxBytes {
		err = fmt.Errorf("file too large: %d bytes (limit %d)", size, maxBytes)
	}
	b := make([]byte, min(size, maxBytes))
	if err == nil && len(b) > 0 {
		_, err = f.ReadAt(b, 0)
	}
	if err != nil {
		return fmt.Errorf("raftnode: cannot read %s: %w", name, err)
	}
	line, sum, _ := strings.Cut(string(b), "\n")
	if want := checksum(line); strings.TrimSpace(sum) != want {
		return fmt.Errorf("raftnode: %s is corrupt: its checksum is %s, expected %.16q; restore the file from a copy, or start the node with an empty directory and run: conch members replace NAME",
			name, want, strings.TrimSpace(sum))
	}
	if err := json.Unmarshal([]byte(line), v); err != nil {
		return fmt.Errorf("raftnode: %s: %w", name, err)
	}
	return nil
}

// writeChecksummedJSON atomically and durably replaces a checksummed file with the JSON encoding of v.
func writeChecksummedJSON(filesystem disk.FS, dir, file string, v any) error {
	line, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("raftnode: cannot write %s: %w", file, err)
	}
	name := path.Join(dir, file)
	temporary := name + ".new"
	f, err := filesystem.Create(temporary)
	if err != nil {
		return fmt.Errorf("raftnode: cannot write %s: %w", name, err)
	}
	_, err = f.WriteAt([]byte(string(line)+"\n"+checksum(string(line))+"\n"), 0)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = filesystem.Rename(temporary, name)
	}
	if err == nil {
		err = filesystem.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("raftnode: cannot write %s: %w", name, err)
	}
	return nil
}

func checksum(line string) string {
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(line), castagnoli))
}
