package conformance

import (
	"fmt"
	"strings"
)

// requestsOfHolders lists, by protocol, the requests that a client sends while it holds the lock NAME and has written the key NAME-key.
var requestsOfHolders = map[string][]agedRequest{
	"etcd": {
		etcdRequest("kv/range", `{"key": KEY}`),
		etcdRequest("kv/txn", `{"compare": [{"key": KEY}], "failure": [{"request_put": {"key": KEY}}]}`),
		etcdRequest("kv/deleterange", `{"key": KEY}`),
		etcdRequest("lease/timetolive", `{"ID": LEASE, "keys": true}`),
		scanning(etcdRequest("lease/leases", `{}`)),
		etcdRequest("election/leader", fmt.Sprintf(`{"name": %q}`, encodeBase64("etcd-lock"))),
		etcdRequest("maintenance/status", `{}`),
		etcdRequest("cluster/member/list", `{}`),
	},
	"zookeeper": {
		zooKeeperRequest("exists", 3, false), zooKeeperRequest("getData", 4, false), zooKeeperRequest("setData", 5, "", int32(-1)),
		zooKeeperRequest("getACL", 6), zooKeeperRequest("getChildren", 8, false), zooKeeperRequest("sync", 9),
		zooKeeperRequest("getChildren2", 12, false), zooKeeperRequest("delete", 2, int32(-1)),
	},
	"redis": {
		redisRequest("EXISTS redis-key", ":1"), redisRequest("STRLEN redis-key", ":1"), redisRequest("PTTL redis-key", ":-1"),
		redisRequest("INCR counter", ":1"), redisRequest("ZADD set 1 a", ":1"), redisRequest("ZCARD set", ":1"),
		redisRequest("EVAL return(redis.call('DEL',KEYS[1])) 1 redis-key", ":1"),
	},
	"consul": {
		httpRequest("GET /v1/kv/consul-key"), httpRequest("GET /v1/kv/consul-?recurse"), scanning(httpRequest("GET /v1/session/list")),
		httpRequest("DELETE /v1/kv/consul-key"), httpRequest("GET /v1/status/leader"),
	},
	"terraform": {httpRequest("GET /terraform/terraform-key"), httpRequest("DELETE /terraform/terraform-key")},
	"http": {
		httpRequest("GET /locks/http-lock"), httpRequest("GET /elections/subject"), httpRequest("GET /keys/http-key"),
		httpRequest("DELETE /keys/http-key"),
	},
}

func scanning(r agedRequest) agedRequest {
	r.scans = true
	return r
}

func etcdRequest(path, body string) agedRequest {
	return agedRequest{name: path, send: func(c *agedCell) error {
		client := c.foreign.(*etcdClient)
		values := strings.NewReplacer("KEY", `"`+encodeBase64("etcd-key")+`"`, "LEASE", `"`+client.lease+`"`)
		return client.callHTTP("POST", "/v3/"+path, values.Replace(body), nil)
	}}
}

func zooKeeperRequest(name string, op int32, fields ...any) agedRequest {
	return agedRequest{name: name, send: func(c *agedCell) error {
		return c.foreign.(*zooKeeperClient).sendRequest(1, op, append([]any{"/zookeeper-key"}, fields...)...)
	}}
}

func redisRequest(command, reply string) agedRequest {
	words := strings.Fields(command)
	return agedRequest{name: words[0], send: func(c *agedCell) error { return c.foreign.(*redisClient).expectReply(reply, words...) }}
}

func httpRequest(line string) agedRequest {
	method, path, _ := strings.Cut(line, " ")
	return agedRequest{name: line, send: func(c *agedCell) error { return c.wire.callHTTP(method, path, "", nil) }}
}

// frontendRequests returns the steps of a user of each frontend.
func frontendRequests() (list []agedRequest) {
	for _, p := range protocolsWithElection() {
		name := strings.ReplaceAll(p.name, " ", "-")
		steps := []agedRequest{
			{name: "connect and lock", send: func(c *agedCell) error {
				c.foreign, c.wire = p.connectClient(c.t, c.ClientAddress())
				return errorOf(c.foreign.lock(name+"-lock", false))
			}},
			{name: "extend", send: func(c *agedCell) error { return c.foreign.extend() }},
			{name: "write", send: func(c *agedCell) error { return c.foreign.write(name + "-key") }},
		}
		steps = append(steps, requestsOfHolders[p.name]...)
		steps = append(steps, agedRequest{name: "unlock", send: func(c *agedCell) error { return c.foreign.unlock() }})
		for _, step := range steps {
			step.name = p.name + ": " + step.name
			list = append(list, step)
		}
	}
	return list
}
