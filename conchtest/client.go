package conchtest

import (
	"context"
	"net"

	"github.com/conch-lock/conch/sdk"
)

// Client returns a new client with its own connection. Closing the cluster closes the client.
func (c *Cluster) Client() *sdk.Client {
	c.t.Helper()
	return c.Dial(sdk.Config{})
}

// Dial is like [Cluster.Client], but takes a configuration, for example with a short SessionTTL. It overwrites
// Endpoints and Dial.
func (c *Cluster) Dial(cfg sdk.Config) *sdk.Client {
	c.t.Helper()
	conns := &connSet{}
	var d net.Dialer
	cfg.Endpoints = c.Endpoints()
	cfg.Dial = func(ctx context.Context, endpoint string) (net.Conn, error) {
		conn, err := d.DialContext(ctx, "tcp", endpoint)
		if err != nil {
			return nil, err
		}
		return conns.add(conn)
	}
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		c.t.Fatalf("conchtest: %v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clients[client] = conns
	return client
}

// Disconnect cuts a client off from the cluster until reconnect is called. The client's sessions expire after about
// their TTL, and the cluster grants their locks to other clients after the lock delay.
func (c *Cluster) Disconnect(client *sdk.Client) (reconnect func()) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	conns := c.clients[client]
	if conns == nil {
		c.t.Fatalf("conchtest: Disconnect: the client does not belong to this cluster: create it with Client or Dial")
	}
	conns.closeAll(true)
	return conns.acceptNew
}
