package transport

import (
	"strconv"
	"time"

	"storj.io/drpc/drpcmetadata"
	"storj.io/drpc/drpcwire"
)

// callOptions extend the hello, whose size is fixed. They travel as DRPC metadata.
type callOptions struct {
	expectedDirectory uint64        // the directory ID that the dialing node has recorded for the accepting node, or 0
	keepAliveInterval time.Duration // how often the dialing node wants a keep-alive, or 0; see liveness.go
}

// The metadata keys of callOptions. The values are decimal.
const (
	keyExpectedDirectory = "expected-directory"
	keyKeepAliveMillis   = "keep-alive-ms"
)

// openCall starts the call of a dialed connection.
func (l *frameStream) openCall(rpc string, o callOptions) error {
	metadata, err := drpcmetadata.Encode(nil, map[string]string{
		keyExpectedDirectory: strconv.FormatUint(o.expectedDirectory, 10),
		keyKeepAliveMillis:   strconv.FormatInt(o.keepAliveInterval.Milliseconds(), 10),
	})
	if err != nil {
		return err
	}
	l.in.ExpectResponses()
	l.out.SetCall(1)
	l.out.Add(drpcwire.KindInvokeMetadata, metadata)
	l.out.Add(drpcwire.KindInvoke, []byte(rpc))
	return nil
}

// decodeCallOptions treats a value that is not a number as missing.
func decodeCallOptions(metadata map[string]string) callOptions {
	directory, _ := strconv.ParseUint(metadata[keyExpectedDirectory], 10, 64)
	millis, _ := strconv.ParseUint(metadata[keyKeepAliveMillis], 10, 32)
	return callOptions{expectedDirectory: directory, keepAliveInterval: time.Duration(millis) * time.Millisecond}
}
