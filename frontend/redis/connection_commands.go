package redis

import (
	"context"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

const (
	numDatabases       = 16
	maxLoginBytes      = 20 << 10 // large enough for a JWT as the password
	maxClientNameBytes = 256
)

// credentials are the user name and password that a client has sent with AUTH.
type credentials struct{ name, password string }

func (c *connection) cmdAuth(ctx context.Context, args []string) (resp.Reply, *api.Error) {
	l := &credentials{name: "default", password: args[len(args)-1]}
	if len(args) == 2 {
		l.name = args[0]
	}
	if n := len(l.name) + len(l.password); n > maxLoginBytes {
		return resp.Errorf("username and password too long: %d bytes (limit %d)", n, maxLoginBytes), nil
	}
	switch e := c.logIn(ctx, l); e.GetCode() {
	case api.Code_OK:
		return resp.OK, nil
	case api.Code_UNAUTHENTICATED:
		return resp.Error("WRONGPASS invalid username-password pair: " + e.GetMessage()), nil
	default:
		return nil, asNotApplied(e)
	}
}

func (c *connection) logIn(ctx context.Context, l *credentials) *api.Error {
	credential, e := c.client.Login(ctx, l.name, l.password)
	if e == nil {
		c.login = l
		c.setCredential(ctx, credential)
	}
	return e
}

// retryAfterLogin calls f. If f fails because the connection's access token is expired or missing, it logs in again and retries
// once. A token expires after an idle hour, and is missing if AUTH was sent while authentication was disabled.
func (c *connection) retryAfterLogin(ctx context.Context, f func() *api.Error) *api.Error {
	e := f()
	previous := c.client.Who.Credential
	if c.login == nil || !e.GetDefinite() ||
		(e.GetCode() != api.Code_UNAUTHENTICATED && (e.GetCode() != api.Code_PERMISSION_DENIED || previous != "")) {
		return e
	}
	if errReply := c.logIn(ctx, c.login); errReply != nil {
		if errReply.GetCode() == api.Code_UNAUTHENTICATED {
			c.login = nil // otherwise every further command would cost a password hash
		}
		return asNotApplied(errReply)
	}
	if c.client.Who.Credential == previous {
		return e
	}
	return f()
}

// cmdHello implements HELLO, which selects the protocol version. Newer clients request RESP3, and some cannot fall back to
// RESP2.
func (c *connection) cmdHello(ctx context.Context, args []string) (resp.Reply, *api.Error) {
	protocol := c.protocol
	if len(args) > 0 {
		if args[0] != "2" && args[0] != "3" {
			return resp.Error("NOPROTO unsupported protocol version"), nil
		}
		protocol, args = int(args[0][0]-'0'), args[1:]
	}
	for len(args) > 0 {
		var reply resp.Reply
		var e *api.Error
		switch option := strings.ToUpper(args[0]); {
		case option == "AUTH" && len(args) >= 3:
			reply, e = c.cmdAuth(ctx, args[1:3])
			args = args[3:]
		case option == "SETNAME" && len(args) >= 2:
			reply, args = c.setName(args[1]), args[2:]
		default:
			reply = resp.Errorf("Syntax error in HELLO option '%.64s'", args[0])
		}
		if reply != resp.OK {
			return reply, e
		}
	}
	c.protocol = protocol
	return resp.Map{
		resp.Bulk("server"), resp.Bulk("redis"), resp.Bulk("version"), resp.Bulk(redisVersion), resp.Bulk("proto"), resp.Int(protocol),
		resp.Bulk("id"), resp.Int(c.id), resp.Bulk("mode"), resp.Bulk("standalone"), resp.Bulk("role"), resp.Bulk("master"),
		resp.Bulk("modules"), resp.Array{},
	}, nil
}

// cmdSelect implements SELECT.
func (c *connection) cmdSelect(_ context.Context, args []string) (resp.Reply, *api.Error) {
	n, ok := parseInteger(args[0])
	if !ok {
		return errNotInteger, nil
	}
	if n < 0 || n >= numDatabases {
		return resp.Errorf("DB index is out of range"), nil
	}
	c.database = int(n)
	return resp.OK, nil
}

func (c *connection) cmdClient(_ context.Context, args []string) (resp.Reply, *api.Error) {
	switch sub := strings.ToUpper(args[0]); {
	case sub == "SETNAME" && len(args) == 2:
		return c.setName(args[1]), nil
	case sub == "GETNAME" && c.name == "":
		return nil, nil
	case sub == "GETNAME":
		return resp.Bulk(c.name), nil
	case sub == "ID":
		return resp.Int(c.id), nil
	case sub == "SETINFO" && len(args) == 3: // ignored, because only CLIENT LIST would show the information
		return resp.OK, nil
	case sub == "SETNAME" || sub == "SETINFO":
		return wrongArgCount("client|" + sub), nil
	}
	return unknownSubcommand("CLIENT", args[0]), nil
}

func (c *connection) setName(name string) resp.Reply {
	if len(name) > maxClientNameBytes {
		return resp.Errorf("client name too long: %d bytes (limit %d)", len(name), maxClientNameBytes)
	}
	c.name = name
	return resp.OK
}

func (c *connection) cmdQuit(context.Context, []string) (resp.Reply, *api.Error) {
	c.closing = true
	return resp.OK, nil
}

func (c *connection) cmdReset(ctx context.Context, _ []string) (resp.Reply, *api.Error) {
	c.clientState = clientState{protocol: 2}
	c.setCredential(ctx, "")
	return resp.Status("RESET"), nil
}
