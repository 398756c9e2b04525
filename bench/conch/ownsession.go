package conch

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

// maxHTTPConnections keeps the connections' share of a node's memory negligible.
const maxHTTPConnections = 16

// processLabels are typical of the labels that the clients put on a session and on its lock.
var processLabels = map[string]string{"host": "billing-7d9c6b5f8-x2x4q", "pid": "4711", "user": "app", "cmd": "worker.py"}

// sessionOpener opens sessions through the JSON API of one node.
type sessionOpener struct {
	url  string
	http *http.Client
}

func newSessionOpener(endpoint string) *sessionOpener {
	transport := &http.Transport{MaxConnsPerHost: maxHTTPConnections, MaxIdleConnsPerHost: maxHTTPConnections}
	return &sessionOpener{url: "http://" + endpoint + "/text/conch.v1.Conch/OpenSession", http: &http.Client{Transport: transport}}
}

// LockInNewSession implements [system.SessionLocker] with the request of the Python client. The Go client would acknowledge the
// grant, which frees memory that the node keeps for the other clients.
func (c *client) LockInNewSession(ctx context.Context, name string, ttl, lockDelay time.Duration) error {
	nonce := make([]byte, 16)
	rand.Read(nonce)
	body, err := json.Marshal(map[string]any{
		"nonceBase64": nonce, "ttlMs": ttl.Milliseconds(), "labels": processLabels, "createdUnixMs": time.Now().UnixMilli(),
		"acquire": map[string]any{
			"items": []map[string]string{{"name": name}}, "labels": processLabels, "lockDelayMs": lockDelay.Milliseconds(),
		},
	})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.opener.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := c.opener.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	var opened struct{ Acquire struct{ Token string } }
	if json.Unmarshal(text, &opened) != nil || opened.Acquire.Token == "" {
		return fmt.Errorf("conch: the lock %q was not granted: %s: %s", name, response.Status, text)
	}
	return nil
}
