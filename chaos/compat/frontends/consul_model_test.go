package frontends

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	consul "github.com/hashicorp/consul/api"

	"github.com/conch-lock/conch/testkit/tier"
)

var consulSeeds = flag.Int("consul.seeds", 4, "number of seeds for TestRandomConsulOperationsMatchConsul")

// consulKeys are the keys that a run uses, and consulTrees are the prefixes.
var consulKeys, consulTrees = []string{"a", "a/b", "a/c", "ab", "b"}, []string{"a", "a/", "b", "c"}

// consulOp is an operation that means the same on both servers.
type consulOp struct {
	verb       consul.KVOp
	key, value string
	flags      uint64
	session    int // An index into consulSide.sessions.
	index      int // Selects the CAS index: 0 for none, 1 for the key's current index, 2 for its previous index.
}

// consulSide runs steps on one server, and describes the outcomes without the server's own IDs and indexes.
type consulSide struct {
	t             *testing.T
	address, root string
	isConsul      bool // The server is a real Consul.
	client        *consul.Client
	sessions      [3]string
	keys          map[string]*consul.KVPair // The keys after the last step.
	previous      map[string]uint64         // The previous modify index of each key.
	treeIndex     uint64
}

func (s *consulSide) send(method, path, body string) (status int, text string, index uint64) {
	s.t.Helper()
	q, err := http.NewRequestWithContext(timeoutContext(s.t), method, "http://"+s.address+"/v1/"+path, strings.NewReader(body))
	must(s.t, err)
	r, err := http.DefaultClient.Do(q)
	must(s.t, err)
	defer r.Body.Close()
	all, err := io.ReadAll(r.Body)
	must(s.t, err)
	index, _ = strconv.ParseUint(r.Header.Get("X-Consul-Index"), 10, 64) // responses to writes have none
	return r.StatusCode, string(all), index
}

// sendAndDescribe sends a request whose response has no IDs or indexes, and returns the status and body.
func (s *consulSide) sendAndDescribe(method, path, body string) string {
	status, text, _ := s.send(method, path, body)
	if status == http.StatusInternalServerError {
		text, _, _ = strings.Cut(text, `"`) // The rest of the message names the session.
	}
	return fmt.Sprint(status, " ", strings.Join(strings.Fields(text), ""))
}

func (s *consulSide) openSession(i int, delay string) string {
	body := fmt.Sprintf(`{"TTL": "1h", "LockDelay": %q, "Behavior": %q}`, delay, []string{"release", "delete"}[i%2])
	_, text, _ := s.send("PUT", "session/create", body)
	var created struct{ ID string }
	must(s.t, json.Unmarshal([]byte(text), &created))
	s.sessions[i] = created.ID
	return "created"
}

func (s *consulSide) indexOf(op consulOp) uint64 {
	if pair := s.keys[op.key]; op.index == 1 && pair != nil {
		return pair.ModifyIndex
	}
	if op.index == 0 {
		return 0
	}
	return max(1, s.previous[op.key])
}

// runKV executes an operation through /v1/kv.
func (s *consulSide) runKV(op consulOp) string {
	request := map[consul.KVOp][2]string{
		consul.KVSet:        {"PUT", ""},
		consul.KVCAS:        {"PUT", fmt.Sprint("&cas=", s.indexOf(op))},
		consul.KVLock:       {"PUT", "&acquire=" + s.sessions[op.session]},
		consul.KVUnlock:     {"PUT", "&release=" + s.sessions[op.session]},
		consul.KVDelete:     {"DELETE", ""},
		consul.KVDeleteCAS:  {"DELETE", fmt.Sprint("&cas=", s.indexOf(op))},
		consul.KVDeleteTree: {"DELETE", "&recurse"},
		consul.KVGet:        {"GET", "&raw"},
		consul.KVGetTree:    {"GET", "&keys&separator=/"},
	}[op.verb]
	return s.sendAndDescribe(request[0], fmt.Sprintf("kv/%s%s?flags=%d%s", s.root, op.key, op.flags, request[1]), op.value)
}

var consulIDsAndIndexes = regexp.MustCompile(`[0-9a-f-]{36}|\d+ != \d+`)

func (s *consulSide) runTxn(ops []consulOp) string {
	var list consul.TxnOps
	for _, op := range ops {
		list = append(list, &consul.TxnOp{KV: &consul.KVTxnOp{
			Verb:    op.verb,
			Key:     s.root + op.key,
			Value:   []byte(op.value),
			Flags:   op.flags,
			Index:   s.indexOf(op),
			Session: s.sessions[op.session],
		}})
	}
	ok, r, _, err := s.client.Txn().Txn(list, nil)
	must(s.t, err)
	text, last := fmt.Sprint(ok), map[string]uint64{}
	for _, result := range r.Results {
		text += "\n  result " + s.formatPair(result.KV)
		last[result.KV.Key] = result.KV.ModifyIndex
	}
	for key, index := range last {
		// Consul 1.7 reports a new index for a write that changes nothing. Later versions report the stored index.
		if status, _, stored := s.send("GET", "kv/"+key, ""); status == http.StatusOK && stored != index && !s.isConsul {
			text += fmt.Sprintf("\n  the result for %s has the index %d, and the key has %d", key, index, stored)
		}
	}
	for _, e := range r.Errors {
		what, _, _ := strings.Cut(consulIDsAndIndexes.ReplaceAllString(e.What, "…"), ": ") // Conch appends a remedy
		text += fmt.Sprintf("\n  error %d %s", e.OpIndex, what)
	}
	return text
}

// describePair describes a key, and whether its index has changed since the last step. The indexes themselves differ between the
// servers.
func (s *consulSide) describePair(pair *consul.KVPair) string {
	change := "new"
	if before := s.keys[strings.TrimPrefix(pair.Key, s.root)]; before != nil && pair.ModifyIndex >= before.ModifyIndex {
		change = fmt.Sprint("index raised: ", pair.ModifyIndex > before.ModifyIndex)
	}
	return s.formatPair(pair) + ", " + change
}

func (s *consulSide) formatPair(pair *consul.KVPair) string {
	return fmt.Sprintf("%s=%q flags %d session %d", pair.Key, pair.Value, pair.Flags, slices.Index(s.sessions[:], pair.Session))
}

// describeState describes all keys after a step, and whether the step woke blocking queries on a key and on the whole tree.
func (s *consulSide) describeState(key string, watchTree bool) string {
	text := ""
	if before := s.keys[key]; before != nil {
		_, _, index := s.send("GET", fmt.Sprintf("kv/%s%s?wait=5ms&index=%d", s.root, key, before.ModifyIndex), "")
		text += fmt.Sprint("\n  key watch fires: ", index > before.ModifyIndex)
	}
	if watchTree {
		_, _, index := s.send("GET", fmt.Sprintf("kv/%s?recurse&wait=20ms&index=%d", s.root, s.treeIndex), "")
		text += fmt.Sprint("\n  tree watch fires: ", index > s.treeIndex)
	}
	pairs, meta, err := s.client.KV().List(s.root, nil)
	must(s.t, err)
	now := map[string]*consul.KVPair{}
	for _, pair := range pairs {
		name := strings.TrimPrefix(pair.Key, s.root)
		_, _, index := s.send("GET", "kv/"+pair.Key, "")
		text += fmt.Sprintf("\n  %s, one index: %v", s.describePair(pair), index == pair.ModifyIndex && index <= meta.LastIndex)
		if before := s.keys[name]; pair.Session != "" && (before == nil || before.Session == "") && watchTree {
			text += fmt.Sprint(", lock index raised: ", before == nil || pair.LockIndex > before.LockIndex)
		}
		now[name] = pair
	}
	for name, before := range s.keys {
		if now[name] == nil || now[name].ModifyIndex != before.ModifyIndex {
			s.previous[name] = before.ModifyIndex
		}
	}
	s.keys, s.treeIndex = now, meta.LastIndex
	return text
}

// consulRun runs one seed against Consul and Conch.
type consulRun struct {
	t             *testing.T
	random        *rand.Rand
	consul, conch *consulSide
	log           []string
	outcomes      map[string]int // how often each kind of step had each outcome
}

// compareStep runs an action on both servers, and compares the outcomes.
func (r *consulRun) compareStep(what, key string, watchTree bool, action func(*consulSide) string) string {
	r.t.Helper()
	r.log = append(r.log, what)
	outcome := action(r.consul)
	want, got := outcome+r.consul.describeState(key, watchTree), action(r.conch)+r.conch.describeState(key, watchTree)
	if got != want {
		r.t.Fatalf("Conch and Consul differ after these steps, want the same outcome:\n%s\nConch: %s\nConsul: %s",
			strings.Join(r.log[max(0, len(r.log)-15):], "\n"), got, want)
	}
	return outcome
}

func (r *consulRun) drawOp(verbs []consul.KVOp) consulOp {
	op := consulOp{
		verb: verbs[r.random.IntN(len(verbs))], key: consulKeys[r.random.IntN(len(consulKeys))], value: []string{"", "x"}[r.random.IntN(2)],
		flags: uint64(r.random.IntN(5) / 4), session: r.random.IntN(3), index: []int{0, 1, 1, 2}[r.random.IntN(4)],
	}
	pair := r.consul.keys[op.key]
	switch {
	case op.verb == consul.KVDeleteTree || op.verb == consul.KVGetTree:
		op.key = consulTrees[r.random.IntN(len(consulTrees))]
	case pair != nil && (op.verb == consul.KVSet || op.verb == consul.KVCAS) && pair.LockIndex != 0:
		op.value = fmt.Sprint(r.random.Uint32()) // Consul resets LockIndex, and so counts an equal value as a change
	case pair != nil && pair.Session != "" && r.random.IntN(2) == 0:
		op.session = slices.Index(r.consul.sessions[:], pair.Session)
	}
	return op
}

var (
	consulKVVerbs = []consul.KVOp{
		consul.KVSet, consul.KVSet, consul.KVCAS, consul.KVCAS, consul.KVLock, consul.KVLock, consul.KVLock,
		consul.KVUnlock, consul.KVUnlock,
		consul.KVDelete, consul.KVDeleteCAS, consul.KVDeleteTree, consul.KVGet, consul.KVGetTree,
	}
	consulTxnVerbs = append([]consul.KVOp{consul.KVCheckIndex, consul.KVCheckSession, consul.KVCheckNotExists, consul.KVSet},
		consulKVVerbs...)
)

// drawTxn returns a random transaction that avoids the documented difference: no lock passes to another session within the
// transaction.
func (r *consulRun) drawTxn() (ops []consulOp, deletes bool) {
	freed, locked := false, false
	for range 1 + r.random.IntN(4) {
		op := r.drawOp(consulTxnVerbs)
		if op.verb == consul.KVLock && freed {
			continue
		}
		if locked && (op.verb == consul.KVSet || op.verb == consul.KVCAS) {
			op.value = fmt.Sprint(r.random.Uint32()) // as in drawOp
		}
		deletes = deletes || strings.HasPrefix(string(op.verb), "delete")
		freed, locked = freed || deletes || op.verb == consul.KVUnlock, locked || op.verb == consul.KVLock
		ops = append(ops, op)
	}
	return ops, deletes
}

func (r *consulRun) randomStep() {
	count := func(kind any, outcome string) {
		first, _, _ := strings.Cut(outcome, "\n")
		r.outcomes[fmt.Sprint(kind, " ", first)]++
	}
	switch i, kind := r.random.IntN(3), r.random.IntN(20); {
	case kind == 0:
		key := r.drawOp(consulKVVerbs[:1]).key
		r.compareStep(fmt.Sprint("destroy session ", i), key, true, func(s *consulSide) string {
			return s.sendAndDescribe("PUT", "session/destroy/"+s.sessions[i], "")
		})
		op := consulOp{verb: consul.KVLock, key: key, session: i}
		r.compareStep(fmt.Sprintf("kv %+v", op), key, true, func(s *consulSide) string { return s.runKV(op) })
		r.compareStep(fmt.Sprint("create session ", i), key, false, func(s *consulSide) string { return s.openSession(i, "0s") })
	case kind < 9:
		// Consul also wakes a watch for a key that a transaction creates and deletes again.
		ops, deletes := r.drawTxn()
		count("txn", r.compareStep(fmt.Sprintf("txn %+v", ops), ops[0].key, !deletes, func(s *consulSide) string { return s.runTxn(ops) }))
	default:
		op := r.drawOp(consulKVVerbs)
		count(op.verb, r.compareStep(fmt.Sprintf("kv %+v", op), op.key, true, func(s *consulSide) string { return s.runKV(op) }))
	}
}

// checkLockDelay ends a session that has a long lock delay. The delay must also outlast the deletion of the key.
func (r *consulRun) checkLockDelay() {
	lock, other := consulOp{verb: consul.KVLock, key: "delayed"}, consulOp{verb: consul.KVLock, key: "delayed", session: 1}
	for i, action := range []func(*consulSide) string{
		func(s *consulSide) string { return s.sendAndDescribe("PUT", "session/destroy/"+s.sessions[0], "") },
		func(s *consulSide) string { return s.openSession(0, "60s") + s.runKV(lock) },
		func(s *consulSide) string { return s.sendAndDescribe("PUT", "session/destroy/"+s.sessions[0], "") },
		func(s *consulSide) string { return s.runKV(other) + s.runTxn([]consulOp{other}) },
		func(s *consulSide) string {
			return s.runKV(consulOp{verb: consul.KVDelete, key: "delayed"}) + s.runKV(other)
		},
	} {
		r.compareStep(fmt.Sprint("lock delay, step ", i), "delayed", true, action)
	}
}

// TestRandomConsulOperationsMatchConsul runs the same random keys, sessions, locks, transactions and blocking queries on Consul and on
// Conch. Each seed is a subtest.
func TestRandomConsulOperationsMatchConsul(t *testing.T) {
	tier.Require(t, tier.Compat, "searches for differences with random requests")
	original, conch := startConsul(t), startCluster(t, 1).Endpoints()[0]
	outcomes, ran := map[string]int{}, 0
	for seed := range *consulSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			ran++
			side := func(address string) *consulSide {
				s := &consulSide{
					t:        t,
					address:  address,
					isConsul: address == original,
					client:   consulClient(t, address, ""),
					root:     fmt.Sprintf("seed%d/", seed),
					previous: map[string]uint64{},
				}
				for i := range s.sessions {
					s.openSession(i, "0s")
				}
				s.runKV(consulOp{verb: consul.KVSet, key: "z"}) // Consul gives an empty tree the index of the whole store.
				s.describeState("", false)
				return s
			}
			r := &consulRun{
				t:        t,
				random:   rand.New(rand.NewPCG(uint64(seed), 0)),
				consul:   side(original),
				conch:    side(conch),
				outcomes: outcomes,
			}
			for range 200 {
				r.randomStep()
			}
			r.checkLockDelay()
		})
	}
	if ran < 4 {
		return // Fewer seeds need not reach every outcome.
	}
	for _, kind := range []string{"txn ", "cas 200 ", "lock 200 ", "unlock 200 ", "delete-cas 200 "} {
		if outcomes[kind+"true"] == 0 || outcomes[kind+"false"] == 0 {
			t.Errorf("the step %q succeeded %d times and failed %d times, want each at least once; the outcomes are %q",
				kind, outcomes[kind+"true"], outcomes[kind+"false"], slices.Sorted(maps.Keys(outcomes)))
		}
	}
}
