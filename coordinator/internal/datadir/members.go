package datadir

import (
	"encoding/json"
	"fmt"
	"io"
	"path"

	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	// membersFile lists the last known addresses and zones of the members. A node also works without the file.
	membersFile     = "members"
	maxMembersBytes = 1 << 20
)

// MemberAddresses are the last known addresses and the zone of a member.
type MemberAddresses struct {
	Name   string `json:"name"`
	Client string `json:"client,omitempty"` // empty if the member has never reported it
	Peer   string `json:"peer"`
	Zone   string `json:"zone,omitempty"`
}

// WriteMemberAddresses stores the addresses, so that the members can be asked directly while this node is cut off or stopped.
func WriteMemberAddresses(filesystem disk.FS, dir string, members []MemberAddresses) error {
	b, err := json.Marshal(members)
	if err != nil {
		return err
	}
	return ReplaceFile(filesystem, path.Join(dir, membersFile), append(b, '\n'))
}

// ReadMemberAddresses returns the addresses that [WriteMemberAddresses] has stored.
func ReadMemberAddresses(filesystem disk.FS, dir string) ([]MemberAddresses, error) {
	name := path.Join(dir, membersFile)
	f, err := filesystem.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	var members []MemberAddresses
	if err := json.NewDecoder(io.NewSectionReader(f, 0, min(size, maxMembersBytes))).Decode(&members); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	return members, nil
}

// FindMember returns the addresses of the named member, or the zero value.
func FindMember(members []MemberAddresses, name string) MemberAddresses {
	for _, m := range members {
		if m.Name == name {
			return m
		}
	}
	return MemberAddresses{}
}
