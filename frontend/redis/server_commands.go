package redis

import (
	"context"
	"net"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

// redisVersion is the Redis version that the server reports, and whose string and expiry commands it implements. Clients choose
// their commands by the version.
const redisVersion = "7.0.0"

// cmdInfo implements INFO, with only the fields that clients check before they use a connection.
func (c *connection) cmdInfo(_ context.Context, wanted []string) (resp.Reply, *api.Error) {
	var parts []string
	for _, s := range []struct{ name, fields string }{
		{"Server", "redis_version:" + redisVersion + " server_name:conch redis_mode:standalone"},
		{"Persistence", "loading:0"},
		{"Replication", "role:master connected_slaves:0"},
		{"Cluster", "cluster_enabled:0"},
	} {
		included := len(wanted) == 0
		for _, w := range wanted {
			w = strings.ToLower(w)
			included = included || w == strings.ToLower(s.name) || w == "all" || w == "default" || w == "everything"
		}
		if included {
			parts = append(parts, "# "+s.name+"\r\n"+strings.ReplaceAll(s.fields, " ", "\r\n")+"\r\n")
		}
	}
	return resp.Bulk(strings.Join(parts, "\r\n")), nil
}

func (c *connection) cmdRole(context.Context, []string) (resp.Reply, *api.Error) {
	return resp.Array{resp.Bulk("master"), resp.Int(0), resp.Array{}}, nil
}

// cmdWait implements WAIT. It returns the number of followers that have every acknowledged write, which together with the leader
// form a quorum.
func (c *connection) cmdWait(ctx context.Context, args []string) (resp.Reply, *api.Error) {
	for _, arg := range args {
		if _, ok := parseInteger(arg); !ok {
			return errNotInteger, nil
		}
	}
	status, e := c.client.Local.Overview(ctx, c.client.Who)
	voters := 0
	for _, n := range status.GetNodes() {
		voters += int(boolToInt(!n.GetLearner()))
	}
	return resp.Int(voters / 2), e
}

// defaultMasterName is the name that SENTINEL MASTERS reports. The other subcommands accept any master name.
const defaultMasterName = "mymaster"

// cmdSentinel implements SENTINEL, so that clients configured with several sentinels can fail over. Every node that has a leader
// reports itself as the master.
func (c *connection) cmdSentinel(ctx context.Context, args []string) (resp.Reply, *api.Error) {
	sub, name := strings.ToUpper(args[0]), defaultMasterName
	switch sub {
	case "MASTERS":
	case "GET-MASTER-ADDR-BY-NAME", "MASTER", "SENTINELS", "REPLICAS", "SLAVES":
		if len(args) != 2 {
			return wrongArgCount("sentinel|" + sub), nil
		}
		name = args[1]
	default:
		return unknownSubcommand("SENTINEL", args[0]), nil
	}
	if c.client.Local.CheckReady(ctx) != nil {
		return nil, frontend.Errorf(api.Code_NO_LEADER, "this node has no leader, or has not caught up with the leader: try another node")
	}
	host, port, err := net.SplitHostPort(c.client.Local.ClientAddress())
	if err != nil {
		return resp.Errorf("this node advertises no network address: set --advertise-client"), nil
	}
	var master resp.Map
	for _, field := range []string{
		"name", name, "ip", host, "port", port, "flags", "master", "num-slaves", "0", "num-other-sentinels", "0",
	} {
		master = append(master, resp.Bulk(field))
	}
	switch sub {
	case "MASTERS":
		return resp.Array{master}, nil
	case "MASTER":
		return master, nil
	case "GET-MASTER-ADDR-BY-NAME":
		return resp.Array{resp.Bulk(host), resp.Bulk(port)}, nil
	}
	return resp.Array{}, nil
}
