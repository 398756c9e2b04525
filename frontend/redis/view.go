package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// keyPrefix is the prefix under which Redis keys are stored in the cell.
const keyPrefix = "redis/"

// Limits for one command, script or MULTI transaction.
const (
	maxKeysPerBatch = 128
	maxKeyBytes     = 4000
	maxValueBytes   = 64 << 10
)

// cellKey returns the key in the cell for a Redis key. The usual form is redis/NAME. The form redis//DATABASE/NAME is used for
// databases other than 0, and for names that start with a slash.
func cellKey(database int, name string) string {
	if database == 0 && !strings.HasPrefix(name, "/") {
		return keyPrefix + name
	}
	return keyPrefix + "/" + strconv.Itoa(database) + "/" + name
}

// storedKey is the state of a key as it was read from the cell.
type storedKey struct {
	value           string
	revision        uint64 // the key's mod revision; 0 if the key does not exist
	session         uint64 // the session that implements the key's TTL; 0 if the key has no TTL
	remainingMillis int64  // the session's remaining TTL; 0 if it was not read
}

// snapshot holds the keys that were read from the cell at one revision.
type snapshot struct {
	keys      map[string]storedKey
	nowMillis int64 // the cell's wall clock in Unix milliseconds; 0 if it was not read
}

// readSet lists the data that must be read for a batch of commands. It grows whenever a run needs data that is not in the
// snapshot.
type readSet struct {
	keys       []string
	ttlKeys    []string // keys whose remaining TTL is needed
	needsClock bool
}

// Special values of keyEntry.ttlMillis.
const (
	noExpiry = 0
	keepTTL  = -1 // the key keeps the TTL that it has in the cell
)

// keyEntry is a key as the commands of a batch see and modify it.
type keyEntry struct {
	key       string
	stored    storedKey
	exists    bool
	value     string // in stored form; see value.go
	ttlMillis int64
	written   bool
}

// view is a snapshot plus the changes from one run of a batch of commands. A run never waits for the cell. If it needs data that
// the snapshot lacks, the view sets needsRead, and the run is repeated with a new snapshot.
type view struct {
	snapshot
	database  int
	readSet   *readSet
	entries   []*keyEntry // in the order of their first use
	needsRead bool
	limitErr  error // set when a limit is exceeded, in which case none of the run's changes are applied
}

// get returns the entry for a Redis key in the selected database.
func (v *view) get(name string) *keyEntry {
	if len(name) > maxKeyBytes {
		v.limitErr = fmt.Errorf("key too long: %d bytes (limit %d)", len(name), maxKeyBytes)
		return &keyEntry{}
	}
	return v.entryForKey(cellKey(v.database, name))
}

func (v *view) entryForKey(key string) *keyEntry {
	if i := slices.IndexFunc(v.entries, func(e *keyEntry) bool { return e.key == key }); i >= 0 {
		return v.entries[i]
	}
	was, read := v.keys[key]
	if !read {
		if len(v.readSet.keys) == maxKeysPerBatch {
			v.limitErr = fmt.Errorf("too many keys in one command, script or transaction (limit %d)", maxKeysPerBatch)
			return &keyEntry{}
		}
		v.needsRead, v.readSet.keys = true, append(v.readSet.keys, key)
	}
	e := &keyEntry{key: key, stored: was, exists: was.revision != 0, value: was.value}
	if was.session != 0 {
		e.ttlMillis = keepTTL
	}
	v.entries = append(v.entries, e)
	return e
}

// currentMillis returns the cell's time in Unix milliseconds.
func (v *view) currentMillis() int64 {
	if v.nowMillis == 0 {
		v.needsRead, v.readSet.needsClock = true, true
	}
	return v.nowMillis
}

// remainingMillis returns the remaining TTL of a key, or noExpiry.
func (v *view) remainingMillis(e *keyEntry) int64 {
	if e.ttlMillis != keepTTL {
		return e.ttlMillis
	}
	if e.stored.remainingMillis == 0 {
		v.needsRead = true
		if !slices.Contains(v.readSet.ttlKeys, e.key) {
			v.readSet.ttlKeys = append(v.readSet.ttlKeys, e.key)
		}
	}
	return e.stored.remainingMillis
}

// set assigns a value, in stored form, to a key. The key's TTL is unchanged.
func (v *view) set(e *keyEntry, value string) {
	if len(value) > maxValueBytes {
		v.limitErr = fmt.Errorf("value too large: %d bytes (limit %d): Conch is a lock service, not a cache", len(value), maxValueBytes)
	}
	e.exists, e.value, e.written = true, value, true
}

// remove deletes the key. It returns 1 if the key existed, and 0 otherwise.
func (e *keyEntry) remove() resp.Int {
	existed := e.exists
	e.exists, e.value, e.ttlMillis, e.written = false, "", noExpiry, e.written || existed
	return boolToInt(existed)
}

// expire sets the key's TTL in milliseconds. A TTL that is not positive deletes the key.
func (e *keyEntry) expire(millis int64) {
	e.ttlMillis, e.written = millis, true
	if millis <= 0 {
		e.remove()
	}
}

// grows reports whether an entry is a new key, or has a longer value than the stored key.
func (e *keyEntry) grows() bool {
	return e.exists && (e.stored.revision == 0 || len(e.value) > len(e.stored.value))
}

// changes returns the entries that the cell must put or delete. A key that was created and deleted again is included, so that
// the cell checks the permission to write it.
func (v *view) changes() (list []*keyEntry) {
	for _, e := range v.entries {
		if e.written {
			list = append(list, e)
		}
	}
	return list
}

func boolToInt(one bool) resp.Int {
	if one {
		return 1
	}
	return 0
}

// maxReplyBytes limits the size of the reply to one command or transaction.
const maxReplyBytes = 1 << 20

func (v *view) checkReplySize(size int) {
	if size > maxReplyBytes {
		v.limitErr = fmt.Errorf("reply too large: %d bytes (limit %d)", size, maxReplyBytes)
	}
}
