//go:build linux

package e2e

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/testkit/tier"
)

// editSettings replaces a text in a node's configuration file.
func (f *foregroundNodes) editSettings(machine, old, replacement string) {
	f.t.Helper()
	text := fileText(f.dir, machine+"/conch.toml")
	if !strings.Contains(text, old) {
		f.t.Fatalf("the settings of %s are %q, want %q in them", machine, text, old)
	}
	must(f.t, os.WriteFile(filepath.Join(f.dir, machine, "conch.toml"), []byte(strings.Replace(text, old, replacement, 1)), 0o644))
}

func TestJoinTakesNoMembersNameAndLearnsClusterName(t *testing.T) {
	tier.Require(t, tier.CI, "starts four nodes")
	t.Parallel()
	f, hosts, secret := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}, certificates.NewSecret()
	must(t, os.Mkdir(filepath.Join(f.dir, "a"), 0o700))
	must(t, os.WriteFile(filepath.Join(f.dir, "a/conch.toml"), []byte("cluster = 'münchen.'\n"), 0o644))
	f.start("join", "a", "n1", secret, hosts[0])
	f.awaitHealthy("a", 1)
	killB := f.start("join", "b", "n2", secret, hosts...)
	f.awaitRecorded("b", 2)
	f.start("join", "c", "n3", secret, hosts...)
	f.awaitHealthy("c", 3)

	const added = "--name n4 n1=127.0.0.2 n2=127.0.0.3 n3=127.0.0.4 n4=127.0.0.5"
	f.checkRefused("that member is running at 127.0.0.3", "join", "d", "n2", secret, hosts[0], "127.0.0.5")
	f.checkRefused(added, "join", "d", "n3", secret, hosts[0], hosts[1], "127.0.0.5")
	killB()
	f.checkRefused("lacks some members", "join", "d", "n2", secret, hosts[0], "127.0.0.5")
	f.checkRefused("has the address of member n2", "join", "d", "n4", secret, hosts[0], "n4="+hosts[1])
	f.start("join", "b", "n2", secret, hosts...)
	f.start("join", "d", "n4", secret, hosts[0], "n4=127.0.0.5")
	f.awaitHealthy("d", 4)
	if got := fileText(f.dir, "d/conch.toml"); !strings.Contains(got, `cluster = "münchen."`) || !strings.Contains(got, "n3=127.0.0.4:") {
		t.Errorf("the settings of the new node are %q, want the cluster's name and all its members", got)
	}
}

func TestRepeatedCommandKeepsSettingsAndFoundsNoSecondCluster(t *testing.T) {
	tier.Require(t, tier.CI, "restarts nodes")
	t.Parallel()
	f, hosts := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3"}
	killA := f.start("init", "a", "n1", "", hosts[0])
	f.awaitHealthy("a", 1)
	secret := f.secretOf("a")
	f.start("join", "b", "n2", secret, hosts...)
	f.awaitRecorded("a", 2)
	killA()
	killA = f.start("init", "a", "n1", "", hosts[0]) // The first command has only this host.
	f.awaitRecorded("a", 2)
	f.on("a", "snapshot", "save", "backup")
	killA()

	f.editSettings("a", `listen-client = "127.0.0.2:`, `listen-client = "127.0.0.9:`)
	f.editSettings("a", "rejoin = true", "rejoin = false")
	edited := fileText(f.dir, "a/conch.toml")
	killA = f.start("join", "a", "n1", "", hosts...)
	f.awaitRecorded("a", 2)
	if got := fileText(f.dir, "a/conch.toml"); got != edited {
		t.Errorf("the repeated command has changed the settings from %q to %q", edited, got)
	}
	killA()

	must(t, os.RemoveAll(filepath.Join(f.dir, "a/data")))
	f.checkRefused("would form a second cluster", "init", "a", "n1", "", hosts[0])
	f.on("a", "snapshot", "restore", "backup", "--name", "n1", "--peer", fmt.Sprint(hosts[0], ":", f.ports[1]))
	f.checkRefused("belongs to a separate cluster", "join", "a", "n1", secret, hosts...)

	// A restore drill has run the backup alone.
	f.on("a", "snapshot", "restore", "backup", "--data-dir", "drill/data", "--name", "n3", "--peer", fmt.Sprint("127.0.0.4:", f.ports[1]))
	kill := f.start("join", "drill", "n3", secret, "n3=127.0.0.4", "n4=127.0.0.5")
	f.awaitRestoredNode("drill")
	kill()
	f.checkRefused("belongs to a separate cluster", "join", "drill", "n3", secret, append(hosts, "127.0.0.4")...)
	f.start("join", "drill", "n3", secret, "n3=127.0.0.4")
	f.awaitRestoredNode("drill")
}

func TestJoinAfterRestoreKeepsClusterNameAndCorrectsMistypedSecret(t *testing.T) {
	tier.Require(t, tier.CI, "restarts nodes")
	t.Parallel()
	f, hosts := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3"}
	must(t, os.Mkdir(filepath.Join(f.dir, "a"), 0o700))
	must(t, os.WriteFile(filepath.Join(f.dir, "a/conch.toml"), []byte("cluster = 'prod'\n"), 0o644))
	kill := f.start("init", "a", "n1", "", hosts[0])
	f.awaitHealthy("a", 1)
	secret, mistyped, url := f.secretOf("a"), certificates.NewSecret(), f.on("a", "access", "billing/app")
	f.on("a", "snapshot", "save", "backup")
	kill()
	f.on("a", "snapshot", "restore", "backup", "--data-dir", "b/data", "--name", "n1", "--peer", fmt.Sprint(hosts[0], ":", f.ports[1]))
	kill = f.start("join", "b", "n1", mistyped, hosts...)
	f.awaitRestoredNode("b")
	f.checkRefused("stop the node first", "join", "b", "n1", secret, hosts...)
	kill()
	setSecretAge := func(age time.Duration) {
		must(t, os.Chtimes(filepath.Join(f.dir, "b/secret"), time.Time{}, time.Now().Add(-age)))
	}
	setSecretAge(48 * time.Hour)
	f.checkRefused("belongs to a cluster with another secret", "join", "b", "n1", secret, hosts...)
	setSecretAge(time.Hour)
	kill = f.start("join", "b", "n1", secret, hosts...)
	f.awaitRestoredNode("b")
	must(t, f.lock(url, "billing/x"))
	if got := fileText(f.dir, "b/secret.replaced-1"); got != mistyped+"\n" {
		t.Errorf("the file of the replaced secret has %d bytes, want the mistyped secret", len(got))
	}
	f.start("join", "c", "n2", secret, hosts...)
	f.awaitRecorded("b", 2)
	kill()
	f.checkRefused("belongs to a cluster with another secret", "join", "b", "n1", mistyped, hosts...)
}

func TestJoinNamesClosedPeerPortAndOutdatedSecret(t *testing.T) {
	t.Parallel()
	f, hosts, old := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3"}, certificates.NewSecret()
	onlyClientPort := httptest.NewUnstartedServer(http.NotFoundHandler())
	must(t, onlyClientPort.Listener.Close())
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.4:", f.ports[0]))
	must(t, err)
	onlyClientPort.Listener, onlyClientPort.TLS = listener, &tls.Config{}
	onlyClientPort.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	onlyClientPort.StartTLS()
	defer onlyClientPort.Close()
	f.checkRefused("its peer port does not respond", "join", "b", "n2", old, "127.0.0.4", hosts[1])

	f.start("join", "a", "n1", certificates.NewSecret()+" previous="+old, hosts[0])
	f.awaitHealthy("a", 1)
	f.checkRefused("is changing its cluster secret", "join", "b", "n2", old, hosts...)
}
