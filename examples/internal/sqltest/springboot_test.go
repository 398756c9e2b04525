package sqltest

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/postgres"
)

// TestSpringBootExampleLosesNoUpdateWhenInstanceIsPaused pauses one of two instances between its read and its write. The balance must
// equal the number of deposits.
func TestSpringBootExampleLosesNoUpdateWhenInstanceIsPaused(t *testing.T) {
	findProgram(t, "mvn")
	database := postgres.StartForTest(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	const root, example = "../../..", "examples/springboot"
	work := t.TempDir()
	maven, err := javaclient.Install(ctx, root, work)
	requireNoError(t, err)
	requireNoError(t, javaclient.CopySources(root, example, work))
	project := filepath.Join(work, example)
	requireNoError(t, maven.Run(ctx, project, "package"))

	binary, err := conchBinary()
	requireNoError(t, err)
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir()})
	requireNoError(t, err)
	defer c.Close()
	requireNoError(t, c.Start(ctx))
	psql := func(script string) string {
		cmd := exec.CommandContext(ctx, "sh", "-c", script+` | "$0" -qtA -v ON_ERROR_STOP=1 -h "$1" -U conch postgres`,
			filepath.Join(database.Bin, "psql"), database.Dir, binary)
		cmd.Dir = project
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("piping %q into psql failed: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	psql(`("$2" fence sql; cat schema.sql)`)

	url := "jdbc:postgresql://" + forwardToSocket(t, filepath.Join(database.Dir, ".s.PGSQL.5432")) + "/postgres?user=conch"
	first, second := startInstance(t, project, url, c), startInstance(t, project, url, c)
	// On a busy machine the pause can miss the time between the read and the write.
	for first.count("the deposit failed: Connection is closed") == 0 {
		first.awaitMore(t, " read ", 1)
		requireNoError(t, first.process.Signal(syscall.SIGSTOP))
		second.awaitMore(t, " wrote ", 2)
		requireNoError(t, first.process.Signal(syscall.SIGCONT))
		first.awaitMore(t, " wrote ", 1)
		requireNoError(t, ctx.Err())
	}
	if got := psql(`echo "SELECT balance - (SELECT count(*) FROM deposits), balance > 2 FROM account"`); got != "0|t" {
		t.Errorf("the query for (balance - deposits, balance > 2) returned %q, want \"0|t\": no lost update and a balance above 2", got)
	}
}

// TestJavaReadmeExcerptsMatchSpringBootExample checks that the lines of each excerpt in the Java client's README are in the example, in
// the same order.
func TestJavaReadmeExcerptsMatchSpringBootExample(t *testing.T) {
	page, err := os.ReadFile("../../../clients/java/README.md")
	requireNoError(t, err)
	excerpt := regexp.MustCompile("(?s)```java \\(TestSpringBootExampleLosesNoUpdateWhenInstanceIsPaused runs it\\)\n// (\\w+\\.java)\n(.*?)```")
	excerpts := excerpt.FindAllStringSubmatch(string(page), -1)
	if len(excerpts) != 2 {
		t.Fatalf("the README has %d excerpts of the example, want 2", len(excerpts))
	}
	for _, match := range excerpts {
		file, lines := match[1], match[2]
		source, err := os.ReadFile(filepath.Join("../../springboot/src/main/java/example", file))
		requireNoError(t, err)
		rest := string(source)
		for line := range strings.Lines(lines) {
			_, after, found := strings.Cut(rest, strings.TrimSpace(line))
			if !found {
				t.Fatalf("%s lacks the README's line %q", file, line)
			}
			rest = after
		}
	}
}

// appInstance is a process of the Spring Boot example.
type appInstance struct {
	process *os.Process
	mu      sync.Mutex
	log     strings.Builder
}

func startInstance(t *testing.T, project, url string, c *cluster.Cluster) *appInstance {
	cmd := exec.Command("java", "-XX:TieredStopAtLevel=1", "-jar", "target/deposits.jar", "--spring.datasource.url="+url)
	cmd.Dir, cmd.Env = project, append(os.Environ(), "CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","))
	out, err := cmd.StdoutPipe()
	requireNoError(t, err)
	startInBackground(t, cmd, nil)
	i := &appInstance{process: cmd.Process}
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			i.mu.Lock()
			i.log.WriteString(lines.Text() + "\n")
			i.mu.Unlock()
		}
	}()
	t.Cleanup(func() { t.Log(i.output()) })
	return i
}

func (i *appInstance) output() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.log.String()
}

func (i *appInstance) count(text string) int { return strings.Count(i.output(), text) }

// awaitMore waits until the instance has logged the text n more times.
func (i *appInstance) awaitMore(t *testing.T, text string, n int) {
	t.Helper()
	want := i.count(text) + n
	poll.Eventually(t, "the log line"+text, func() bool { return i.count(text) >= want })
}

// forwardToSocket returns a loopback address that leads to a Unix socket, because the JDBC driver speaks only TCP.
func forwardToSocket(t *testing.T, socket string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	t.Cleanup(func() { listener.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // The peer notices the end of its connection.
		to.Close()
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("unix", socket)
			if err != nil {
				client.Close()
				continue
			}
			go pipe(client, server)
			go pipe(server, client)
		}
	}()
	return listener.Addr().String()
}
