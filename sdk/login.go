package sdk

import (
	"context"
	"errors"
	"net"

	"github.com/conch-lock/conch/api"
)

// Login exchanges an identity and its password for an access token. The token is valid on all nodes until an hour
// after its last use. cfg needs no credential.
func Login(ctx context.Context, cfg Config, identity, text string) (token string, err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return "", err
	}
	dial := cfg.Dial
	cfg.CredentialFile, cfg.GetCredential, cfg.urlToken = "", nil, nil
	cfg.Dial = func(ctx context.Context, endpoint string) (net.Conn, error) {
		conn, err := dial(ctx, endpoint)
		if err == nil && !cfg.maySendSecret(conn) {
			_ = conn.Close()
			err = errors.New(
				"refusing to send the password to another machine in plain text: use TLS, or set PlainCredential (conch: --insecure)")
		}
		return conn, err
	}
	c, err := Dial(ctx, cfg)
	if err != nil {
		return "", err
	}
	defer c.Close()
	resp, err := c.calls.do(ctx, "log in as", identity, &api.Request{Op: &api.Request_Login{Login: &api.LoginRequest{
		Cell: c.cfg.Cell, Identity: identity, Password: text,
	}}}, idempotent)
	if err != nil {
		return "", err
	}
	return resp.GetLogin().GetToken(), nil
}
