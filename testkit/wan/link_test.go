package wan

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// arrivals sends packets of 1,250 bytes at once, and returns how long each delivered packet took.
func arrivals(t *testing.T, link Link, packets int) (took []time.Duration) {
	bubble.Test(t, func(t *testing.T) {
		s := newShaper()
		s.setLink(link)
		began := time.Now()
		for range packets {
			s.send(make([]byte, 1250))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s.run(ctx, func([]byte) { took = append(took, time.Since(began)) })
	})
	return took
}

func TestPacketDelayIsTransmissionTimePlusLatency(t *testing.T) {
	got := arrivals(t, Link{Latency: 75 * time.Millisecond, BitsPerSecond: 10e6}, 3)
	want := []time.Duration{76 * time.Millisecond, 77 * time.Millisecond, 78 * time.Millisecond}
	if !slices.Equal(got, want) {
		t.Errorf("the packets took %v, want %v", got, want)
	}
}

func TestFullBufferDropsPackets(t *testing.T) {
	if got := len(arrivals(t, Link{BitsPerSecond: 10e6}, 500)); got != 101 {
		t.Errorf("%d of 500 packets arrived, want 101: one in transmission and 100 in the buffer", got)
	}
}

func TestLossDropsConfiguredShareOfPackets(t *testing.T) {
	if got := len(arrivals(t, Link{Loss: 0.25}, 4000)); got < 2800 || got > 3200 {
		t.Errorf("%d of 4000 packets arrived at a loss of 25%%, want 2800 to 3200", got)
	}
}
