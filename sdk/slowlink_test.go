package sdk

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// slowLinkValue takes 4 s to cross a slowConn.
var slowLinkValue = strings.Repeat("x", 1_000_000)

// slowConn carries 250 kB per second in each direction.
type slowConn struct{ net.Conn }

const slowConnByteTime = 4 * time.Microsecond

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * slowConnByteTime)
	return n, err
}

func (c slowConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * slowConnByteTime)
	return c.Conn.Write(p)
}

func useSlowLink(cfg *Config) {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, endpoint string) (net.Conn, error) {
		conn, err := dial(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		return slowConn{conn}, nil
	}
}

// TestLargeReadCompletesOverSlowLink checks that the client does not change nodes forever while a response takes longer than a quorum
// check.
func TestLargeReadCompletesOverSlowLink(t *testing.T) {
	for _, endpoints := range []int{1, 3} {
		t.Run(fmt.Sprintf("%d endpoints", endpoints), func(t *testing.T) {
			configure := func(cfg *Config) {
				useSlowLink(cfg)
				cfg.Endpoints = cfg.Endpoints[:endpoints]
			}
			withFakeCell(t, configure, func(t *testing.T, f *fakeCell, c *Client) {
				f.withLock(func() { f.putKeys(slowLinkValue, "large") })
				kv, err := c.Get(timeoutContext(t, time.Minute), "large")
				if err != nil || string(kv.Value) != slowLinkValue {
					t.Fatalf("Get over a slow link returned %d bytes and the error %v, want the %d stored bytes and no error",
						len(kv.Value), err, len(slowLinkValue))
				}
			})
		})
	}
}

// TestLargeWriteCompletesOverSlowLinkWithLongSilenceTimeout checks that a write, which is not retried, may take as long as SilenceTimeout
// allows.
func TestLargeWriteCompletesOverSlowLinkWithLongSilenceTimeout(t *testing.T) {
	configure := func(cfg *Config) {
		useSlowLink(cfg)
		cfg.SilenceTimeout = 5 * time.Second
	}
	withFakeCell(t, configure, func(t *testing.T, _ *fakeCell, c *Client) {
		if _, err := c.Put(timeoutContext(t, time.Minute), "large", []byte(slowLinkValue)); err != nil {
			t.Fatalf("Put over a slow link returned %v, want no error", err)
		}
	})
}

// TestHolderSendsLargeWriteOnceOverSlowLink starts a write, which blocks the connection for over 5 s, at each phase of the keep-alives.
func TestHolderSendsLargeWriteOnceOverSlowLink(t *testing.T) {
	for phase := range 4 {
		withFakeCell(t, useSlowLink, func(t *testing.T, _ *fakeCell, c *Client) {
			s := mustOpenSession(t, c)
			time.Sleep(time.Duration(phase) * time.Second) // virtual time
			if _, err := c.Put(timeoutContext(t, time.Minute), "large", make([]byte, 1_400_000)); err != nil {
				t.Errorf("Put after %d s, which is never retried, returned %v, want no error", phase, err)
			}
			time.Sleep(DefaultTTL)
			if err := s.Err(); err != nil {
				t.Errorf("after a large write at %d s, the session has ended with %v, want it alive", phase, err)
			}
		})
	}
}
