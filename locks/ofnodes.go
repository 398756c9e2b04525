package locks

import "strings"

// Clients of ZooKeeper wait for a lock or a leadership with an ephemeral sequential node, whose key belongs to their
// session and ends with ten digits. The node /a/b/c is the key zk/a/b//c.

const nodeDigits = 10

// OfNodeKey returns the name of the queue that the key of a session is a place in; ok is false if the key is for
// something else. As with [PlaceKey], the keys of the queue begin with its name and a slash.
func OfNodeKey(key string) (name string, ok bool) {
	at := strings.LastIndex(key, "//")
	if !strings.HasPrefix(key, "zk/") || at < 0 || len(key)-at-2 < nodeDigits || strings.Trim(key[len(key)-nodeDigits:], "0123456789") != "" {
		return "", false
	}
	return key[:at+1], true
}

// NodeQueue finds who holds a lock of ZooKeeper's clients. The zero value is empty.
type NodeQueue struct {
	first   string   // the key with the lowest number
	writer  string   // the lowest number of those that do not share the lock
	readers []string // the numbers of those that do
	places  int
}

// Add adds a key below the name of the queue, and reports whether it is the first of the queue so far.
func (q *NodeQueue) Add(key string, session uint64) (first bool) {
	if _, ok := OfNodeKey(key); !ok || session == 0 {
		return false
	}
	q.places++
	number, kind := key[len(key)-nodeDigits:], key[:len(key)-nodeDigits]
	switch {
	case strings.HasSuffix(kind, "__READ__"), strings.HasSuffix(kind, "__rlock__"), strings.HasSuffix(kind, "-lease-"): // Curator, kazoo, Curator
		q.readers = append(q.readers, number)
	case q.writer == "" || number < q.writer:
		q.writer = number
	}
	if first = q.first == "" || number < q.first[len(q.first)-nodeDigits:]; first {
		q.first = key
	}
	return first
}

// Waiting returns how many wait: all but the first, or but the readers before the first writer. ok is false if the
// queue is empty.
func (q *NodeQueue) Waiting() (n int, ok bool) {
	holders := 0
	for _, number := range q.readers {
		if q.writer == "" || number < q.writer {
			holders++
		}
	}
	return max(0, q.places-max(1, holders)), q.places > 0
}

// NodeData returns the data in the value of a node's key. It follows the first line, which describes the node.
func NodeData(value string) string {
	_, data, _ := strings.Cut(value, "\n")
	return data
}
