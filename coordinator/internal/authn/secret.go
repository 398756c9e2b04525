package authn

import (
	"errors"

	"github.com/conch-lock/conch/coordinator/clientport"
)

var errNotCurrentSecret = errors.New(
	"the cluster secret is not this node's current secret: use the one that the node has without next= or previous=")

// secretProof returns what the caller's connection has proved.
func (c *Caller) secretProof() clientport.SecretProof {
	if conn := c.Conn(); conn != nil {
		return conn.SecretProof()
	}
	return clientport.ProofAbsent
}

// usesSecret reports whether the cluster secret is the caller's credential. A token or JWT takes precedence, even if it is invalid.
func (c *Caller) usesSecret() bool {
	return c.secretProof() == clientport.ProofValid && !c.HasCredential()
}

// ControlsNode reports whether the caller uses the Unix socket or the cluster secret. Either gives access to the data of all cells.
func (c *Caller) ControlsNode() bool { return c.ViaSocket() || c.usesSecret() }
