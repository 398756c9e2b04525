package zookeeper

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// maxDigests limits the digest credentials that one connection may add.
const maxDigests = 32

var errAuthFailed = errors.New("the client has failed to authenticate")

// authenticate serves an addauth request. The credential is used for ZooKeeper ACLs and, if Conch's authentication is enabled,
// also as a login.
func (c *conn) authenticate(q *request) error {
	var err error
	switch digest := znode.DigestOf(q.authData); {
	case q.scheme == "ip", slices.Contains(c.digests, digest): // ZooKeeper accepts the ip scheme and ignores its data
	case q.scheme != znode.Digest:
		err = fmt.Errorf("%w: the scheme %.32q is not supported: use digest", errAuthFailed, q.scheme)
	case len(c.digests) >= maxDigests || len(digest) > znode.MaxID:
		err = fmt.Errorf("%w: the limit is %d names, of %d bytes each including the hash", errAuthFailed, maxDigests, znode.MaxID)
	default:
		err = c.login(q.authData)
		if err == nil {
			c.digests = append(c.digests, digest)
		}
	}
	if errors.Is(err, errAuthFailed) {
		c.warn(err, "rejected a ZooKeeper addauth request")
		c.respondToAuth(q, tree.AuthFailed)
	} else if err == nil {
		c.respondToAuth(q, tree.OK)
	}
	return err
}

// respondToAuth responds to addauth with zxid 0. After a reconnect, the client would treat a real zxid as the revision that its
// watches have seen.
func (c *conn) respondToAuth(q *request, code tree.Code) {
	seen := c.zxid
	c.zxid = 0
	c.respond(q.xid, code, nil)
	c.zxid = seen
}

// login verifies NAME:PASSWORD, unless authentication is disabled. The password may be an access token, in which case the name
// is ignored. If the session has no owner yet, it is bound to the new identity.
func (c *conn) login(authData string) error {
	name, secret, _ := strings.Cut(authData, ":")
	credential, e := frontend.Client{Local: c.local, Cell: c.cell, Who: c.caller}.Login(c.ctx, name, secret)
	switch code := e.GetCode(); {
	case code == api.Code_UNAUTHENTICATED, code == api.Code_INVALID_ARGUMENT:
		return fmt.Errorf("%w: %s", errAuthFailed, e.GetMessage())
	case e != nil:
		return cellError{e}
	case credential == "", c.session.attached:
		return nil
	}
	before := c.caller
	c.switchCaller(c.identifyCaller(c.server, credential))
	switch err := c.bindSession(); asCellError(err).GetCode() {
	case api.Code_SESSION_NOT_FOUND: // the session may belong to a credential that the client adds later, or to none
		c.switchCaller(before)
		return nil
	case api.Code_PERMISSION_DENIED, api.Code_LIMIT_REACHED:
		// The client can still read without a session, and its first write gets the error.
		return nil
	default:
		return err
	}
}

// switchCaller changes the identity of the connection, and opens a new stream for that identity.
func (c *conn) switchCaller(who coordinator.Caller) {
	c.stream.Close()
	c.caller, c.stream = who, c.local.Stream(who)
	c.watches.identityChanges++
}

// serveWhoAmI responds with the client's IP address and the user names from its addauth requests.
func (c *conn) serveWhoAmI(q *request) {
	host, _, _ := net.SplitHostPort(c.netConn.RemoteAddr().String())
	c.respond(q.xid, tree.OK, func(e *responseEncoder) {
		e.Int(int32(1 + len(c.digests)))
		e.Text("ip")
		e.Text(host)
		for _, digest := range c.digests {
			name, _, _ := strings.Cut(digest, ":")
			e.Text(znode.Digest)
			e.Text(name)
		}
	})
}
