package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
)

const maxRegisterBody = 64 << 10

// clientMachine is the machine on which a client runs. Consul has an agent on each machine, so clients take the agent's name
// and address for their own: election wrappers write the name into the leader key, and Vault advertises the address.
type clientMachine struct {
	name    string
	address netip.Addr
}

// identifyMachine identifies the client's machine by its IP address, so that every node gives the machine the same name.
func (c *httpCall) identifyMachine() clientMachine {
	address := parseIP(c.request.RemoteAddr)
	var local netip.Addr
	if a, ok := c.request.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		local = parseIP(a.String())
	}
	forwarded := forwardedFor(c.request.Header)
	if forwarded.IsValid() {
		address = forwarded
	}
	name := "ip-" + strings.NewReplacer(".", "-", ":", "-").Replace(address.String())
	if address.IsLoopback() && (address == local || forwarded.IsValid()) { // every machine has this address
		name = fmt.Sprintf("local-%x", c.Local.NodeStatus().Node)
	}
	return clientMachine{name, address}
}

// forwardedFor returns the client's address as an HTTP proxy reports it, or the zero address. A client can forge the
// header, but thereby only chooses its own name.
func forwardedFor(h http.Header) netip.Addr {
	first, _, _ := strings.Cut(h.Get("X-Forwarded-For"), ",")
	if first == "" {
		element, _, _ := strings.Cut(h.Get("Forwarded"), ",")
		for pair := range strings.SplitSeq(element, ";") {
			if name, value, _ := strings.Cut(strings.TrimSpace(pair), "="); strings.EqualFold(name, "for") {
				first = value
			}
		}
	}
	return parseIP(strings.Trim(first, ` "`))
}

// parseIP parses an IP address with an optional port, and returns the zero address for any other text.
func parseIP(text string) netip.Addr {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	address, _ := netip.ParseAddr(strings.Trim(text, "[]"))
	return address.Unmap().WithZone("")
}

// reachableAddress returns the address at which other machines reach a client. A client on loopback runs on the machine of
// this node, so it gets the host of the node's peer address.
func reachableAddress(client netip.Addr, status *api.StatusResponse) string {
	for _, n := range status.GetNodes() {
		host, _, _ := net.SplitHostPort(n.GetPeer())
		if client.IsLoopback() && n.GetName() == status.GetNode() && host != "" && host != "localhost" && !parseIP(host).IsLoopback() {
			return host
		}
	}
	return client.String()
}

// handleAgentSelf serves GET /v1/agent/self with the name and address of the client's machine.
func (c *httpCall) handleAgentSelf(ctx context.Context) (any, *api.Error) {
	m := c.identifyMachine()
	var status *api.StatusResponse
	if m.address.IsLoopback() {
		status, _ = c.Local.Overview(ctx, c.Who) // on an error, the client gets its loopback address
	}
	return map[string]map[string]string{
		"Config": {"NodeName": m.name, "Datacenter": "dc1"},
		"Member": {"Name": m.name, "Addr": reachableAddress(m.address, status)},
	}, nil
}

// handleCatalogRegister accepts a node without services and checks, and stores nothing. Consul requires that the node of a session is
// registered, so tooz registers its node first. In Conch a session can name any node.
func (c *httpCall) handleCatalogRegister(context.Context) (any, *api.Error) {
	body, e := c.readBody(maxRegisterBody)
	if e != nil {
		return nil, e
	}
	var q struct {
		Node           string
		Service, Check map[string]any
		Checks         []any
	}
	switch err := json.Unmarshal(body, &q); {
	case err != nil:
		return nil, frontend.Invalid("Request decode failed: %v", err)
	case q.Service != nil || q.Check != nil || len(q.Checks) > 0:
		return unsupportedf("registering a service or health check"), nil
	case q.Node == "":
		return nil, frontend.Invalid("Must provide node: set the field Node")
	}
	return true, nil
}

// handleStatusLeader serves GET /v1/status/leader. The result is empty while the cell has no leader; scripts wait for it to be
// set. Otherwise it is the address that the client connected to, because every node forwards requests to the leader.
func (c *httpCall) handleStatusLeader(context.Context) (any, *api.Error) {
	if c.Local.NodeStatus().Leader == 0 {
		return "", nil
	}
	return c.request.Host, nil
}
