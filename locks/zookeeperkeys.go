package locks

import "strings"

// ZooKeeper clients queue for a lock or an election with an ephemeral sequential znode, whose key belongs to their session and
// ends with ten digits. The znode /a/b/c is stored as the key zk/a/b//c.

const znodeSequenceDigits = 10

// ParseZnodeLockKey returns the name of the ZooKeeper-style lock queue to which a sequential znode's key belongs. ok is false for any
// other key. As with [EtcdLockKey], the keys of a queue begin with its name and a slash.
func ParseZnodeLockKey(key string) (name string, ok bool) {
	at := strings.LastIndex(key, "//")
	if !strings.HasPrefix(key, "zk/") || at < 0 || len(key)-at-2 < znodeSequenceDigits ||
		strings.Trim(key[len(key)-znodeSequenceDigits:], "0123456789") != "" {
		return "", false
	}
	return key[:at+1], true
}

// NodeQueue determines the holder and the number of waiters of a ZooKeeper-style lock from its znode keys. The zero value is an
// empty queue.
type NodeQueue struct {
	firstKey       string   // the key with the lowest sequence number
	firstWriterSeq string   // the lowest sequence number among the exclusive entries
	readerSeqs     []string // the sequence numbers of the shared entries
	entries        int
}

// Add adds a znode key to the queue, and reports whether the key has the lowest sequence number so far.
func (q *NodeQueue) Add(key string, session uint64) (first bool) {
	if _, ok := ParseZnodeLockKey(key); !ok || session == 0 {
		return false
	}
	q.entries++
	number, kind := key[len(key)-znodeSequenceDigits:], key[:len(key)-znodeSequenceDigits]
	switch {
	case strings.HasSuffix(kind, "__READ__"), strings.HasSuffix(kind, "__rlock__"), strings.HasSuffix(kind, "-lease-"):
		// Curator, kazoo, Curator
		q.readerSeqs = append(q.readerSeqs, number)
	case q.firstWriterSeq == "" || number < q.firstWriterSeq:
		q.firstWriterSeq = number
	}
	first = q.firstKey == "" || number < q.firstKey[len(q.firstKey)-znodeSequenceDigits:]
	if first {
		q.firstKey = key
	}
	return first
}

// Waiting returns the number of entries that do not hold the lock. The holders are the first entry, or all readers ahead of the
// first writer. ok is false if the queue is empty.
func (q *NodeQueue) Waiting() (n int, ok bool) {
	holders := 0
	for _, number := range q.readerSeqs {
		if q.firstWriterSeq == "" || number < q.firstWriterSeq {
			holders++
		}
	}
	return max(0, q.entries-max(1, holders)), q.entries > 0
}

// NodeData returns a znode's data from the value of its key. The data follows the first line, which holds the znode's metadata.
func NodeData(value string) string {
	_, data, _ := strings.Cut(value, "\n")
	return data
}
