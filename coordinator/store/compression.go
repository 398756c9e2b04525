package store

import (
	"cmp"

	"github.com/klauspost/compress/s2"
)

const (
	// compressedMark is the first byte of a compressed chunk. A plain chunk starts with the flags of an event, which are smaller.
	compressedMark = 0xff
	// maxCompressedChunkBytes limits the plain size of a compressed chunk. Reading one event decompresses its whole chunk.
	maxCompressedChunkBytes = 2 * chunkBytes
)

// chunkCompressor converts closed history chunks to and from the form in which buntdb holds them. That form is private to a
// node: snapshots, hashes and quotas see the plain bytes.
type chunkCompressor struct {
	compressed, plain []byte // reusable buffers

	// The last argument and result of text. Consecutive reads mostly need the same chunk.
	lastStored, lastText string
}

// isCompressed reports whether the stored form of a chunk is compressed.
func isCompressed(stored string) bool { return stored[0] == compressedMark }

// compress returns the stored form of a chunk, which is text itself if the chunk stays plain.
func (c *chunkCompressor) compress(text string) (stored string) {
	if len(text) > maxCompressedChunkBytes { // Avoids copying a chunk that is too large to compress.
		return text
	}
	c.plain = append(c.plain[:0], text...)
	return cmp.Or(c.tryCompress(c.plain), text)
}

// tryCompress returns the compressed form of a chunk. It returns "" if the chunk stays plain, because it is too large or compression
// saves less than a quarter of its size.
func (c *chunkCompressor) tryCompress(plain []byte) string {
	if len(plain) > maxCompressedChunkBytes {
		return ""
	}
	c.compressed = growSlice(c.compressed[:0], 1+s2.MaxEncodedLen(len(plain)))
	c.compressed = append(c.compressed, compressedMark)
	//lint:ignore SA1019 The successor of S2 would be one more dependency of the core.
	size := 1 + len(s2.Encode(c.compressed[1:cap(c.compressed)], plain))
	if size > len(plain)-len(plain)/4 {
		return ""
	}
	return string(c.compressed[:size])
}

// decompress returns the plain bytes of a compressed chunk. They are valid until the next call of any method.
func (c *chunkCompressor) decompress(stored string) []byte {
	var err error
	c.compressed = append(c.compressed[:0], stored[1:]...)
	c.plain, err = s2.Decode(c.plain, c.compressed)
	must(err)
	return c.plain
}

// text is the inverse of compress.
func (c *chunkCompressor) text(stored string) string {
	if !isCompressed(stored) {
		return stored
	}
	if stored != c.lastStored {
		c.lastStored, c.lastText = stored, string(c.decompress(stored))
	}
	return c.lastText
}

// detach copies an event's key and record out of a temporary copy of a chunk, all of which they would keep in memory.
func detach(key string, r Record) (string, Record) {
	both := string(append(append(make([]byte, 0, 256), key...), r.Value...))
	key = both[:len(key)]
	if r.Exists() {
		r.Key, r.Value = key, both[len(key):]
	}
	return key, r
}
