package child

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
)

// User is an account of this machine. A program that starts as another user than conch's own shares nothing with conch: it gets its own
// session without a terminal, its own pipes for input and output, and no other descriptors.
type User struct {
	Name, Home string
	UID, GID   uint32
	Groups     []uint32
}

// The reasons for which no program can start as a user. They do not name the user.
var (
	ErrUnknownUser = errors.New("the user does not exist")
	ErrNotRoot     = errors.New("only root can run a command as another user")
)

// LookupUser returns a user as whom this process can start programs.
func LookupUser(name string) (*User, error) {
	account, err := user.Lookup(name)
	switch {
	case err != nil && name == "root": // A container may have no user database.
		account = &user.User{Uid: "0", Gid: "0", HomeDir: "/root"}
	case errors.As(err, new(user.UnknownUserError)), errors.Is(err, os.ErrNotExist):
		return nil, ErrUnknownUser
	case err != nil:
		return nil, fmt.Errorf("cannot read the user database: %w", err)
	}
	ids, err := parseIDs([]string{account.Uid, account.Gid})
	if err != nil {
		return nil, err
	}
	u := &User{Name: name, Home: account.HomeDir, UID: ids[0], GID: ids[1]}
	if !u.IsOther() {
		return u, nil
	}
	if os.Geteuid() != 0 {
		return nil, ErrNotRoot
	}
	groups, err := account.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("cannot read the user's groups: %w", err)
	}
	u.Groups, err = parseIDs(groups)
	return u, err
}

func parseIDs(texts []string) (ids []uint32, err error) {
	for _, text := range texts {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("the user database has the invalid ID %q", text)
		}
		ids = append(ids, uint32(id))
	}
	return ids, nil
}

// IsOther reports whether u differs from the user of this process. u may be nil, which stands for the user of this process.
func (u *User) IsOther() bool { return u != nil && int64(u.UID) != int64(os.Geteuid()) }
