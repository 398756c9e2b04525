package zookeeper

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClientsGetSameResponsesFromConchAsFromZooKeeper has clients send the same requests to Conch and to ZooKeeper, and compares the
// responses.
func TestClientsGetSameResponsesFromConchAsFromZooKeeper(t *testing.T) {
	theirs := startZooKeeper(t)
	ours := joinEndpoints(startConch(t, 1))
	compare := func(t *testing.T, least int, transcript func(address string) []string) {
		want, got := transcript(theirs), transcript(ours)
		if len(want) < least || len(got) != len(want) {
			t.Fatalf("the transcript has %d lines for ZooKeeper and %d for Conch, want equal counts of at least %d; Conch's begins:\n%s",
				len(want), len(got), least, strings.Join(got[:min(len(got), 50)], "\n"))
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("line %d of the client's transcript is %q with Conch, want %q as with ZooKeeper", i+1, got[i], want[i])
			}
		}
	}
	marked := regexp.MustCompile(`(?m)^> .*`)
	t.Run("Java", func(t *testing.T) {
		programs.Require(t, "javac")
		compare(t, 25, func(address string) []string {
			return marked.FindAllString(runProgram(t, "java", javaArgs("Calls.java", address)...), -1)
		})
	})
	t.Run("Node", func(t *testing.T) {
		programs.Require(t, "node")
		modules := must[string](t)(filepath.Abs("../frontends/clients/node_modules"))
		if _, err := os.Stat(filepath.Join(modules, "node-zookeeper-client")); err != nil {
			testenv.SkipMissing(t, "node-zookeeper-client is not installed: make compat-clients")
		}
		t.Setenv("NODE_PATH", modules)
		compare(t, 10, func(address string) []string {
			return marked.FindAllString(runProgram(t, "node", "testdata/calls.js", address), -1)
		})
	})
	t.Run("zkCli", func(t *testing.T) {
		compare(t, 12, func(address string) []string {
			cmd := exec.CommandContext(timeoutContext(t), "java", "-cp", jarDir+"slf4j-nop.jar:"+jarDir+"zookeeper.jar",
				"org.apache.zookeeper.ZooKeeperMain", "-server", address)
			cmd.Stdin = strings.NewReader(
				"create /cli one\ncreate -s -e /cli/n\ncreate -c /cli/box\nset /cli two\nget /cli\nls -R /cli\nstat /cli\ngetAcl /cli\n" +
					"delete /cli\ngetAllChildrenNumber /cli\nls /zookeeper\nconfig\ndeleteall /cli\nget /cli\nquit\n")
			out, _ := cmd.CombinedOutput() // The last command is expected to fail.
			return slices.DeleteFunc(strings.Split(string(out), "\n"),
				regexp.MustCompile(`^$|Zxid|time =|Connecting|WATCHER|WatchedEvent|SLF4J`).MatchString)
		})
	})
	t.Run("random", func(t *testing.T) {
		compare(t, 2000, func(address string) []string { return randomCalls(t, address, 2000) })
	})
}

// randomCalls makes random calls with watches on a few znodes, and returns the response and the events of each call.
func randomCalls(t *testing.T, address string, calls int) (lines []string) {
	var mu sync.Mutex
	var events []string
	c := dialZK(t, address, func(e zk.Event) {
		mu.Lock()
		defer mu.Unlock()
		if e.Type != zk.EventSession {
			events = append(events, e.Type.String()+" "+e.Path)
		}
	})
	random := rand.New(rand.NewPCG(4, 2))
	path := func() string {
		return []string{"/r", "/r", "/r/a", "/r/a", "/r/b", "/r/a/x", "/r/a/s0000000001", "/r/a/s0000000002",
			"/r/a/s0000000003"}[random.IntN(9)]
	}
	version := func() int32 { return max(-1, random.Int32N(7)-4) }
	stat := func(s *zk.Stat, err error) string {
		if err != nil || s == nil {
			return fmt.Sprint(err)
		}
		return fmt.Sprint(s.Version, s.Cversion, s.Aversion, s.DataLength, s.NumChildren, s.EphemeralOwner != 0,
			s.Mzxid > s.Czxid, s.Pzxid > s.Czxid, s.Pzxid > s.Mzxid)
	}
	write := func() any {
		switch p := path(); random.IntN(8) {
		case 0, 1, 2:
			return &zk.CreateRequest{Path: p, Acl: openACL, Flags: int32(random.IntN(6) / 5)}
		case 3, 4, 5:
			return &zk.DeleteRequest{Path: p, Version: version()}
		case 6:
			return &zk.SetDataRequest{Path: p, Data: make([]byte, random.IntN(4)), Version: version()}
		default:
			return &zk.CheckVersionRequest{Path: p, Version: version()}
		}
	}
	for call := range calls {
		// A multi that changes a znode twice fires watches only for the final result (see docs/compatibility/zookeeper.md). The first
		// half of the calls therefore has no such multi, and the second half ignores events.
		var line string
		twice := call >= calls/2
		switch p := path(); random.IntN(12) {
		case 0:
			_, s, _, err := c.ExistsW(p)
			line = "exists " + p + " " + stat(s, err)
		case 1:
			data, s, _, err := c.GetW(p)
			line = fmt.Sprintf("get %s %#v %s", p, data, stat(s, err))
		case 2:
			names, s, _, err := c.ChildrenW(p)
			line = fmt.Sprint("children ", p, slices.Sorted(slices.Values(names)), stat(s, err))
		case 3:
			line = "acl " + p + " " + stat(c.SetACL(p, openACL, version()))
		case 4:
			name, err := c.Create("/r/a/s", nil, zk.FlagSequence, openACL)
			line = fmt.Sprint("sequential ", name, err)
			if name > "/r/a/s0000000003" {
				line += fmt.Sprint(c.Delete(name, 0))
			}
		default:
			ops := []any{write()}
			for random.IntN(2) == 0 {
				op := write()
				if twice || !slices.ContainsFunc(ops, func(before any) bool { return pathOf(before) == pathOf(op) }) {
					ops = append(ops, op)
				}
			}
			results, _ := c.Multi(ops...)
			for i, r := range results {
				line += fmt.Sprintf("%T%+v: %s %s; ", ops[i], ops[i], r.String, stat(r.Stat, r.Error))
			}
			for _, op := range ops {
				_, s, err := c.Exists(pathOf(op))
				line += stat(s, err) + "; "
			}
		}
		mu.Lock()
		if !twice {
			line += fmt.Sprint(events)
		}
		lines, events = append(lines, line), nil
		mu.Unlock()
	}
	return lines
}

func pathOf(request any) string { return reflect.ValueOf(request).Elem().FieldByName("Path").String() }

// TestZooKeeperCClientWritesAndReadsZnodes writes and reads with the shell of ZooKeeper's C library.
func TestZooKeeperCClientWritesAndReadsZnodes(t *testing.T) {
	tier.Require(t, tier.Compat, "runs ZooKeeper's C client")
	shell := programs.Path(t, "zookeeper-bin")
	address := joinEndpoints(startConch(t, 1))
	cmd := exec.Command(shell, "-h", address)
	in, err := cmd.StdinPipe()
	check(t, err)
	p := startBackground(t, cmd)
	p.awaitOutput(t, "Got a new session id")
	for _, step := range [][2]string{
		{"create /c", "name = /c"}, {"create +se /c/n", "name = /c/n0000000000"}, {"set /c hello", "version=1"},
		{"get /c", "hello"}, {"ls /c", "\tn0000000000"},
	} {
		must[int](t)(fmt.Fprintln(in, step[0]))
		p.awaitOutput(t, step[1])
	}
}
