package terraform

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
)

// chunkBytes is the size of a chunk, and also the size of the largest state that is stored directly in its key.
const chunkBytes = 1 << 20

// manifest is stored in the key of a large state, and identifies the state's chunks. Each write uses a new random generation, so
// chunks are never overwritten.
type manifest struct {
	generation   string
	chunks, size int // size is the uncompressed size of the state in bytes
}

// manifestFormat is the stored form of a manifest. It cannot be mistaken for a state, because it is not JSON.
const manifestFormat = "conch: gzip in %d parts of generation %s for %d bytes"

func (m manifest) encode() []byte {
	return fmt.Appendf(nil, manifestFormat, m.chunks, m.generation, m.size)
}

// parseManifest decodes the value of a state's key. It returns the zero manifest if the value is the state itself.
func parseManifest(value []byte) (m manifest) {
	if !bytes.HasPrefix(value, []byte("conch: ")) {
		return m
	}
	if _, err := fmt.Sscanf(string(value), manifestFormat, &m.chunks, &m.generation, &m.size); err != nil || m.chunks < 1 || m.size < 1 {
		return manifest{}
	}
	return m
}

// chunkPrefix returns the key prefix of all chunks of the state. It cannot match another state, because names never contain
// "//".
func (c *stateRequest) chunkPrefix() string { return c.key + "//" }

func (c *stateRequest) chunkKey(m manifest, i int) string {
	return fmt.Sprintf("%s%s/%03d", c.chunkPrefix(), m.generation, i)
}

// readStateKey returns the state's key, or nil if it does not exist, and the revision of the read.
func (c *stateRequest) readStateKey(ctx context.Context) (*api.KeyValue, uint64, *api.Error) {
	r, e := frontend.DoIdempotent[*api.RangeResponse](ctx, c.Client, &api.RangeRequest{Key: []byte(c.key)})
	return frontend.FirstRecord(r), r.GetRevision(), e
}

// readState returns a reader for the state and the state's size, or nil if there is no state. Chunks are fetched on demand, and
// each counts against the response memory budget until the next one is fetched.
func (c *stateRequest) readState(ctx context.Context, reading *coordinator.Reading) (io.Reader, int, *api.Error) {
	kv, revision, e := c.readStateKey(ctx)
	if len(kv.GetValue()) == 0 {
		return nil, 0, e
	}
	m := parseManifest(kv.GetValue())
	if m.chunks == 0 {
		return bytes.NewReader(kv.GetValue()), len(kv.GetValue()), nil
	}
	chunks := &chunkReader{count: m.chunks, fetch: func(i int) ([]byte, *api.Error) {
		reading.End()
		return c.readChunk(ctx, c.chunkKey(m, i), revision)
	}}
	state, err := gzip.NewReader(chunks)
	if err != nil {
		if chunks.failure != nil {
			return nil, 0, chunks.failure
		}
		return nil, 0, corruptStateError(c.key, err.Error())
	}
	return state, m.size, nil
}

// readChunk returns a chunk. If a newer state has replaced the chunk, it is read from the history at revision.
func (c *stateRequest) readChunk(ctx context.Context, key string, revision uint64) ([]byte, *api.Error) {
	for _, at := range []uint64{0, revision} {
		r, e := frontend.DoIdempotent[*api.RangeResponse](ctx, c.Client, &api.RangeRequest{Key: []byte(key), Revision: at})
		if kv := frontend.FirstRecord(r); kv != nil || e != nil {
			return kv.GetValue(), e
		}
	}
	return nil, corruptStateError(c.key, "the key "+key+" is missing")
}

func corruptStateError(key, how string) *api.Error {
	return frontend.Errorf(api.Code_INTERNAL, "the chunks of state %s were modified by another client: %s: push a copy of the state",
		key, how)
}

// chunkReader reads the chunks of a state in order, as one stream.
type chunkReader struct {
	fetch       func(i int) ([]byte, *api.Error)
	count, next int
	unread      []byte
	failure     *api.Error
}

func (p *chunkReader) Read(b []byte) (int, error) {
	for len(p.unread) == 0 {
		if p.next == p.count {
			return 0, io.EOF
		}
		p.unread, p.failure = p.fetch(p.next)
		if p.failure != nil {
			return 0, errors.New(p.failure.GetMessage())
		}
		p.next++
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

// writeState replaces the state, provided that token still holds the lock:
//
//  1. Delete the chunks that failed writes have left behind.
//  2. Put the chunks of a large state.
//  3. In one transaction, check the token, the key's revision and the presence of the new chunks, and put the key.
//  4. Delete the chunks that the key does not refer to: the old chunks, or the new chunks if the write failed.
func (c *stateRequest) writeState(ctx context.Context, token uint64, state []byte) *api.Error {
	old, e := c.deleteUnusedChunks(ctx)
	if e != nil {
		return e
	}
	q := &api.TxnRequest{Compares: []*api.Compare{frontend.TokenIsCurrent(c.key, token), frontend.Unchanged(c.key, old.GetModRevision())}}
	value := state
	if len(state) > chunkBytes {
		m, e := c.putChunks(ctx, state)
		if e != nil {
			_, _ = c.deleteUnusedChunks(ctx) // if this fails, the next write deletes the chunks
			return e
		}
		value = m.encode()
		for i := range m.chunks {
			q.Compares = append(q.Compares, &api.Compare{
				Target: api.Compare_VERSION, Result: api.Compare_GREATER, Key: []byte(c.chunkKey(m, i)),
			})
		}
	}
	q.Success = append(q.Success, frontend.Put(c.key, value, 0))
	r, e := frontend.DoIdempotent[*api.TxnResponse](ctx, c.Client, q) // safe to retry, because the transaction compares the key's revision
	if (e != nil && !e.GetDefinite()) || (r.GetSucceeded() && parseManifest(old.GetValue()).chunks == 0) {
		return e
	}
	now, again := c.deleteUnusedChunks(ctx)
	switch {
	case r.GetSucceeded(): // the next write deletes any leftover chunks
		return nil
	case e != nil || again != nil:
		return cmp.Or(e, again)
	case bytes.Equal(now.GetValue(), value): // an earlier attempt succeeded, but its response was lost
		return nil
	}
	if h, e := c.currentHolder(ctx); e == nil && (h == nil || h.token != token) {
		return c.lockLostError()
	}
	return frontend.Errorf(api.Code_UNAVAILABLE,
		"a concurrent write to state %s under the same lock came first, and this write was not applied: retry", c.key)
}

const (
	// maxChunks exceeds the number of chunks in the largest state, even if that state is incompressible.
	maxChunks = maxStateBytes/chunkBytes + 2
	// maxDeletesPerTxn is how many chunks one transaction deletes. The cell's limit is 64 MiB of deleted data.
	maxDeletesPerTxn = 32
)

func (c *stateRequest) putChunks(ctx context.Context, state []byte) (manifest, *api.Error) {
	var packed bytes.Buffer
	z, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // cannot fail: the level is valid, and writes to a buffer succeed
	_, _ = z.Write(state)
	_ = z.Close()
	m := manifest{generation: rand.Text(), size: len(state)}
	for chunk := range slices.Chunk(packed.Bytes(), chunkBytes) {
		q := &api.TxnRequest{Success: []*api.Op{frontend.Put(c.chunkKey(m, m.chunks), chunk, 0)}}
		if _, e := frontend.DoIdempotent[*api.TxnResponse](ctx, c.Client, q); e != nil {
			return m, e
		}
		m.chunks++
	}
	return m, nil
}

// deleteUnusedChunks deletes the chunks that the state's key does not refer to, and returns the key. A concurrent write that
// still needs those chunks then fails.
func (c *stateRequest) deleteUnusedChunks(ctx context.Context) (*api.KeyValue, *api.Error) {
	for {
		kv, _, e := c.readStateKey(ctx)
		if e != nil {
			return nil, e
		}
		r, e := frontend.DoIdempotent[*api.RangeResponse](ctx, c.Client, &api.RangeRequest{
			Key:      []byte(c.chunkPrefix()),
			RangeEnd: []byte(frontend.PrefixEnd(c.chunkPrefix())),
			KeysOnly: true,
			Limit:    maxChunks + maxDeletesPerTxn,
		})
		q := &api.TxnRequest{Compares: []*api.Compare{frontend.Unchanged(c.key, kv.GetModRevision())}}
		needed := c.chunkPrefix() + parseManifest(kv.GetValue()).generation + "/"
		for _, chunk := range r.GetKvs() {
			if !strings.HasPrefix(string(chunk.GetKey()), needed) && len(q.Success) < maxDeletesPerTxn {
				q.Success = append(q.Success, frontend.Delete(string(chunk.GetKey()), ""))
			}
		}
		if len(q.Success) == 0 {
			return kv, e
		}
		if _, e := frontend.DoIdempotent[*api.TxnResponse](ctx, c.Client, q); e != nil {
			return nil, e
		}
	}
}

// deleteState deletes the state and then its chunks, provided that token still holds the lock. The key is deleted as a range,
// because the audit log records range deletions.
func (c *stateRequest) deleteState(ctx context.Context, token uint64) *api.Error {
	r, e := frontend.Do[*api.TxnResponse](ctx, c.Client, &api.TxnRequest{
		Compares: []*api.Compare{frontend.TokenIsCurrent(c.key, token)},
		Success:  []*api.Op{frontend.Delete(c.key, c.key+"\x00")},
	})
	if !r.GetSucceeded() {
		return cmp.Or(e, c.lockLostError())
	}
	_, e = c.deleteUnusedChunks(ctx)
	return e
}
