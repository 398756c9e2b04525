package raftnode

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
)

// TestPeersFileOfVersion140KeepsItsFields uses a file that version 1.4.0 wrote in a cluster whose peer addresses have host names.
func TestPeersFileOfVersion140KeepsItsFields(t *testing.T) {
	stored, err := os.ReadFile("testdata/peers-1.4.0")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "peers"), stored, 0o600); err != nil {
		t.Fatal(err)
	}
	registry, err := openPeerRegistry(disk.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	const n2 = NodeID(0x3a0d493a6e972a31)
	h := &Host{registry: registry}
	if directory, ip := h.RecordedPeer(n2); directory != 0x8837f62731e61299 || ip != "127.0.0.1" {
		t.Errorf("n2 has the directory ID %x and the source IP %q, want 8837f62731e61299 and 127.0.0.1", directory, ip)
	}
	if got, want := registry.addressOf(n2), (storedAddress{"n2", "localhost:17212", 1}); got != want {
		t.Errorf("n2 has the address %+v, want %+v", got, want)
	}

	if err := registry.write(registry.directoryIDs); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "peers")); err != nil || !bytes.Equal(got, stored) {
		t.Errorf("reading the rewritten file returned the error %v and\n%s\nwant the same file, for a rollback:\n%s", err, got, stored)
	}
}
