package conformance

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/consul"
	"github.com/conch-lock/conch/frontend/disabled"
	"github.com/conch-lock/conch/frontend/etcd"
	"github.com/conch-lock/conch/frontend/httpapi"
	"github.com/conch-lock/conch/frontend/redis"
	"github.com/conch-lock/conch/frontend/terraform"
	"github.com/conch-lock/conch/frontend/zookeeper"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

// client is a client of one protocol, with one connection. It holds at most one lock.
type client interface {
	// connect does the handshake of the protocol, if there is one.
	connect() error
	login(name, password string) error
	// write creates a key with one request.
	write(key string) error
	// lock acquires a lock with the protocol's shortest usual TTL, or with a long TTL. It returns the TTL that the client was told.
	lock(name string, short bool) (time.Duration, error)
	extend() error
	unlock() error
}

// protocol describes a frontend to the tests.
type protocol struct {
	name      string
	frontend  inproc.Frontend
	newClient func(*conn) client
	lockSpace api.Space // the space in which a held lock appears
	// stopError is part of the error that the original server returns during shutdown. An empty stopError means that the
	// original server only closes the connection.
	stopError string
	// disabled replaces the frontend unless flag enables the API. A nil value means that the API is always enabled.
	disabled inproc.Frontend
	flag     string
}

var protocols = []protocol{
	{
		name: "etcd", frontend: etcd.New, newClient: func(c *conn) client { return &etcdClient{conn: c} },
		stopError: "etcdserver: server stopped", disabled: disabled.Etcd, flag: "--etcd-cell",
	},
	{
		name:      "zookeeper",
		frontend:  zookeeper.Frontend(coordinator.DefaultCell),
		newClient: func(c *conn) client { return &zooKeeperClient{conn: c} },
		disabled:  disabled.ZooKeeper,
		flag:      "--zookeeper-cell",
	},
	{
		name: "redis", frontend: redis.Frontend(coordinator.DefaultCell), newClient: func(c *conn) client { return &redisClient{conn: c} },
		disabled: disabled.Redis, flag: "--redis-cell",
	},
	{
		name: "consul", frontend: consul.Frontend(coordinator.DefaultCell),
		newClient: func(c *conn) client { return &consulClient{conn: c} },
		lockSpace: api.Space_LOCKS, disabled: disabled.Consul, flag: "--consul-cell",
	},
	{
		name:      "terraform",
		frontend:  terraform.Frontend(),
		newClient: func(c *conn) client { return &terraformClient{conn: c} },
		lockSpace: api.Space_LOCKS,
	},
	{
		name:      "http",
		frontend:  httpapi.New,
		newClient: func(c *conn) client { return &httpClient{conn: c} },
		lockSpace: api.Space_LOCKS,
		stopError: "UNAVAILABLE",
	},
}

// errClosed means that the connection closed without a response.
var errClosed = errors.New("connection closed")

// conn is the connection of a client.
type conn struct {
	net.Conn
	in            *bufio.Reader
	authorization string    // for HTTP requests
	sendOnly      bool      // requests return errClosed instead of waiting for their responses
	lastSent      time.Time // when the last request was sent
}

func dial(t *testing.T, address string) (*conn, error) {
	c, err := testnet.Dial(t, address)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, in: bufio.NewReader(c)}, nil
}

// roundTrip sends a request and calls read for the response.
func (c *conn) roundTrip(request []byte, read func() error) error {
	_ = c.SetDeadline(time.Now().Add(testenv.Timeout)) // if this fails, the write fails too
	c.lastSent = time.Now()
	_, err := c.Write(request)
	if c.sendOnly {
		return errClosed
	}
	if err == nil {
		err = read()
	}
	if timeout, ok := err.(net.Error); err != nil && !(ok && timeout.Timeout()) {
		return fmt.Errorf("%w: %v", errClosed, err)
	}
	return err
}

// callHTTP sends an HTTP request, and decodes a successful response into result unless result is nil.
func (c *conn) callHTTP(method, path, body string, result any) error {
	header := fmt.Sprintf("Host: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n", c.RemoteAddr(), len(body))
	if c.authorization != "" {
		header += "Authorization: " + c.authorization + "\r\n"
	}
	var response *http.Response
	var text []byte
	err := c.roundTrip(fmt.Appendf(nil, "%s %s HTTP/1.1\r\n%s\r\n%s", method, path, header, body), func() (err error) {
		response, err = http.ReadResponse(c.in, nil)
		if err == nil {
			text, err = io.ReadAll(response.Body)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", response.Status, text)
	case result == nil:
		return nil
	}
	// A streamed response has several messages, for example a result and then the error of a stopping node.
	decoder := json.NewDecoder(bytes.NewReader(text))
	for {
		if err := decoder.Decode(result); err != nil || !decoder.More() {
			return err
		}
	}
}

func (c *conn) connect() error { return nil }

// login uses basic authentication, which the next request checks.
func (c *conn) login(name, password string) error {
	c.authorization = "Basic " + encodeBase64(name+":"+password)
	return nil
}

func encodeBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// chooseTTL returns shortest or a TTL that outlasts every test.
func chooseTTL(short bool, shortest time.Duration) time.Duration {
	if short {
		return shortest
	}
	return 10 * time.Minute
}

// etcdClient uses the JSON gateway, which calls the same methods as gRPC does.
type etcdClient struct {
	*conn
	lease, key string
	campaigns  bool // the client calls Campaign instead of Lock
}

func (c *etcdClient) login(name, password string) error {
	var r struct{ Token string }
	err := c.callHTTP("POST", "/v3/auth/authenticate", fmt.Sprintf(`{"name": %q, "password": %q}`, name, password), &r)
	c.authorization = r.Token
	return err
}

func (c *etcdClient) write(key string) error {
	return c.callHTTP("POST", "/v3/kv/put", fmt.Sprintf(`{"key": %q}`, encodeBase64(key)), nil)
}

func (c *etcdClient) lock(name string, short bool) (time.Duration, error) {
	var lease struct {
		ID  string
		TTL int64 `json:",string"`
	}
	if err := c.callHTTP(
		"POST", "/v3/lease/grant", fmt.Sprintf(`{"TTL": %.0f}`, chooseTTL(short, 2*time.Second).Seconds()), &lease,
	); err != nil {
		return 0, err
	}
	c.lease = lease.ID
	return time.Duration(lease.TTL) * time.Second, c.lockWithLease(name)
}

// lockWithLease acquires a lock with the lease that the client already has.
func (c *etcdClient) lockWithLease(name string) error {
	path := "/v3/lock/lock"
	if c.campaigns {
		path = "/v3/election/campaign"
	}
	var r struct {
		Key    string
		Leader struct{ Key string }
	}
	err := c.callHTTP("POST", path, fmt.Sprintf(`{"name": %q, "lease": %q}`, encodeBase64(name), c.lease), &r)
	c.key = cmp.Or(r.Key, r.Leader.Key)
	return err
}

func (c *etcdClient) extend() error {
	var r struct {
		Result struct{ TTL string }
		Error  json.RawMessage
	}
	err := c.callHTTP("POST", "/v3/lease/keepalive", fmt.Sprintf(`{"ID": %q}`, c.lease), &r)
	if err != nil || (r.Result.TTL != "" && r.Error == nil) {
		return err
	}
	return fmt.Errorf("the lease was not renewed: %s", r.Error)
}

func (c *etcdClient) unlock() error {
	return c.callHTTP("POST", "/v3/lock/unlock", fmt.Sprintf(`{"key": %q}`, c.key), nil)
}

type zooKeeperClient struct {
	*conn
	short   bool          // connect asks for the shortest session timeout
	timeout time.Duration // as negotiated
	path    string
}

// exchangeMessage sends a message of int32, int64 and string fields, and returns the response.
func (c *zooKeeperClient) exchangeMessage(fields ...any) (response []byte, err error) {
	message := make([]byte, 4)
	for _, f := range fields {
		if text, ok := f.(string); ok {
			message = append(binary.BigEndian.AppendUint32(message, uint32(len(text))), text...)
			continue
		}
		message, err = binary.Append(message, binary.BigEndian, f)
		if err != nil {
			return nil, err
		}
	}
	binary.BigEndian.PutUint32(message, uint32(len(message)-4))
	err = c.roundTrip(message, func() error {
		var size uint32
		if err := binary.Read(c.in, binary.BigEndian, &size); err != nil {
			return err
		}
		response = make([]byte, min(size, 1<<20))
		_, err := io.ReadFull(c.in, response)
		return err
	})
	return response, err
}

func (c *zooKeeperClient) sendRequest(xid, op int32, fields ...any) error {
	response, err := c.exchangeMessage(append([]any{xid, op}, fields...)...)
	if err != nil {
		return err
	}
	if code := int32(binary.BigEndian.Uint32(response[12:])); code != 0 {
		return fmt.Errorf("error code %d", code)
	}
	return nil
}

func (c *zooKeeperClient) connect() error {
	response, err := c.exchangeMessage(int32(0), int64(0), int32(chooseTTL(c.short, time.Second).Milliseconds()),
		int64(0), string(make([]byte, 16)))
	if err == nil {
		c.timeout = time.Duration(binary.BigEndian.Uint32(response[4:])) * time.Millisecond
	}
	return err
}

func (c *zooKeeperClient) login(name, password string) error {
	return c.sendRequest(-4, 100, int32(0), "digest", name+":"+password)
}

func (c *zooKeeperClient) createZnode(path string, flags int32) error {
	return c.sendRequest(1, 1, path, "", int32(1), int32(31), "world", "anyone", flags)
}

func (c *zooKeeperClient) write(key string) error { return c.createZnode("/"+key, 0) }

func (c *zooKeeperClient) lock(name string, _ bool) (time.Duration, error) {
	const ephemeral = 1
	c.path = "/" + name
	return c.timeout, c.createZnode(c.path, ephemeral)
}

func (c *zooKeeperClient) extend() error { return c.sendRequest(-2, 11) }
func (c *zooKeeperClient) unlock() error { return c.sendRequest(1, 2, c.path, int32(-1)) }

type redisClient struct {
	*conn
	key       string
	ttlMillis string
}

// expectReply sends a command whose reply has one line.
func (c *redisClient) expectReply(want string, words ...string) error {
	request := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, w := range words {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(w), w)
	}
	var reply string
	err := c.roundTrip(request, func() (err error) {
		reply, err = c.in.ReadString('\n')
		return err
	})
	if err == nil && strings.TrimSpace(reply) != want {
		return errors.New(reply)
	}
	return err
}

func (c *redisClient) login(name, password string) error {
	return c.expectReply("+OK", "AUTH", name, password)
}

func (c *redisClient) write(key string) error { return c.expectReply("+OK", "SET", key, "v") }

func (c *redisClient) lock(name string, short bool) (time.Duration, error) {
	ttl := chooseTTL(short, 2*time.Second)
	c.key, c.ttlMillis = name, fmt.Sprint(ttl.Milliseconds())
	return ttl, c.expectReply("+OK", "SET", name, "me", "NX", "PX", c.ttlMillis)
}

func (c *redisClient) extend() error { return c.expectReply(":1", "PEXPIRE", c.key, c.ttlMillis) }
func (c *redisClient) unlock() error { return c.expectReply(":1", "DEL", c.key) }

type consulClient struct {
	*conn
	session, key string
}

func (c *consulClient) putKey(path string) error {
	var done bool
	if err := c.callHTTP("PUT", "/v1/kv/"+path, "me", &done); err != nil || done {
		return err
	}
	return errors.New("the response is false")
}

func (c *consulClient) write(key string) error { return c.putKey(key) }

func (c *consulClient) lock(name string, short bool) (time.Duration, error) {
	ttl := chooseTTL(short, 10*time.Second)
	var session struct{ ID string }
	if err := c.callHTTP("PUT", "/v1/session/create", fmt.Sprintf(`{"TTL": %q}`, ttl), &session); err != nil {
		return 0, err
	}
	c.session, c.key = session.ID, name
	return ttl, c.putKey(name + "?acquire=" + c.session)
}

func (c *consulClient) extend() error {
	return c.callHTTP("PUT", "/v1/session/renew/"+c.session, "", nil)
}
func (c *consulClient) unlock() error { return c.putKey(c.key + "?release=" + c.session) }

// terraformClient uses locks without a TTL. To extend a lock, the client repeats the LOCK request.
type terraformClient struct {
	*conn
	path string
}

const terraformLockInfo = `{"ID": "run", "Operation": "apply"}`

func (c *terraformClient) write(key string) error {
	return c.callHTTP("POST", "/terraform/"+key, "{}", nil)
}

func (c *terraformClient) lock(name string, _ bool) (time.Duration, error) {
	c.path = "/terraform/" + name
	return 0, c.extend()
}

func (c *terraformClient) extend() error { return c.callHTTP("LOCK", c.path, terraformLockInfo, nil) }
func (c *terraformClient) unlock() error { return c.callHTTP("UNLOCK", c.path, terraformLockInfo, nil) }

// httpClient uses Conch's own HTTP API.
type httpClient struct {
	*conn
	session, token, name string
	keepAlives           int
}

func (c *httpClient) login(name, password string) error {
	var r struct{ Token string }
	err := c.callHTTP("POST", "/conch.v1.Conch/Login", fmt.Sprintf(`{"identity": %q, "password": %q}`, name, password), &r)
	c.authorization = "Bearer " + r.Token
	return err
}

func (c *httpClient) write(key string) error { return c.callHTTP("PUT", "/keys/"+key, "v", nil) }

func (c *httpClient) lock(name string, short bool) (time.Duration, error) {
	ttl := chooseTTL(short, 2*time.Second)
	var r struct{ Session, Token json.Number }
	open := fmt.Sprintf(`{"ttl_ms": %d, "nonce": %q}`, ttl.Milliseconds(), encodeBase64(fmt.Sprintf("%16.16s", name)))
	if err := c.callHTTP("POST", "/conch.v1.Conch/OpenSession", open, &r); err != nil {
		return 0, err
	}
	c.session, c.name = r.Session.String(), name
	err := c.callHTTP("PUT", "/locks/"+name+"?sequence=1&session="+c.session, "", &r)
	c.token = r.Token.String()
	return ttl, err
}

func (c *httpClient) extend() error {
	c.keepAlives++
	var r struct{ Alive []any }
	err := c.callHTTP("POST", "/conch.v1.Conch/KeepAlive",
		fmt.Sprintf(`{"sessions": [{"session": %s, "number": %d}]}`, c.session, c.keepAlives), &r)
	if err == nil && len(r.Alive) != 1 {
		return errors.New("the session has ended")
	}
	return err
}

func (c *httpClient) unlock() error {
	return c.callHTTP("DELETE", "/locks/"+c.name+"?sequence=2&session="+c.session+"&token="+c.token, "", nil)
}
