// Package password hashes passwords with Argon2id, for storage and for verification.
package password

import (
	"crypto/rand"
	"fmt"

	"golang.org/x/crypto/argon2"

	"github.com/conch-lock/conch/api"
)

// SaltSize and HashSize are in bytes.
const (
	SaltSize = 16
	HashSize = 32
)

// MaxSize is the maximum length of a password in bytes.
const MaxSize = 1024

// Cost holds the Argon2id parameters. It is stored with each hash, so that the default can be raised later.
type Cost struct {
	KiB     uint32 // memory used by one hash computation
	Passes  uint32
	Threads uint8
}

// Usual returns the default cost for new hashes.
func Usual() Cost { return Cost{KiB: 19 << 10, Passes: 2, Threads: 1} }

// Upper limits on the cost, so that a stored hash cannot tie up a node.
const (
	maxKiB     = 64 << 10
	maxPasses  = 10
	maxThreads = 4
)

// Check returns an error if the cost is out of range.
func (c Cost) Check() error {
	if c.KiB < 1<<10 || c.KiB > maxKiB || c.Passes < 1 || c.Passes > maxPasses || c.Threads < 1 || c.Threads > maxThreads {
		return fmt.Errorf("a hash with %d KiB, %d passes and %d threads: 1024 to %d, 1 to %d and 1 to %d are allowed",
			c.KiB, c.Passes, c.Threads, maxKiB, maxPasses, maxThreads)
	}
	return nil
}

// New hashes a password with a random salt, and returns the record that the cell stores for the identity.
func New(identity, text string) *api.RightsPassword {
	var salt [SaltSize]byte
	_, _ = rand.Read(salt[:]) // rand.Read never fails
	c := Usual()
	hash := Hash(text, salt, c)
	return &api.RightsPassword{
		Identity:  identity,
		Salt:      salt[:],
		Hash:      hash[:],
		MemoryKib: c.KiB,
		Passes:    c.Passes,
		Threads:   uint32(c.Threads),
	}
}

// Hash returns the Argon2id hash of a password. It takes tens of milliseconds.
func Hash(text string, salt [SaltSize]byte, c Cost) [HashSize]byte {
	return [HashSize]byte(argon2.IDKey([]byte(text), salt[:], c.Passes, c.KiB, c.Threads, HashSize))
}
