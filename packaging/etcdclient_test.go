package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// etcdProgram uses etcd's client and the SDK together, as a program does during a migration.
const etcdProgram = `package main

import (
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/conch-lock/conch/sdk"
)

var _, _ = concurrency.NewMutex, sdk.Dial

func main() { println(clientv3.OpGet("key").IsGet(), sdk.ErrInvalid.Error()) }
`

// TestSDKBuildsWithOlderEtcdClientAfterDocumentedFix adds the SDK to a program that has an older etcd client, and applies each documented
// fix.
func TestSDKBuildsWithOlderEtcdClientAfterDocumentedFix(t *testing.T) {
	tier.Require(t, tier.Packaging, "downloads and compiles three versions of etcd's client")
	checkout, err := filepath.Abs("..")
	must(t, err)
	for _, client := range []string{"v3.5.37", "v3.6.18"} {
		for _, fix := range []string{"upgrades etcd's client", "keeps etcd's client"} {
			t.Run(client+" "+fix, func(t *testing.T) {
				dir := t.TempDir()
				must(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(etcdProgram), 0o644))
				out := runBash(t, dir, `go mod init user
go get go.etcd.io/etcd/client/v3@$CLIENT
go mod edit -require github.com/conch-lock/conch@v0.0.0 -replace "github.com/conch-lock/conch=$CHECKOUT"
go mod tidy
`+exampleByReason(t, "clients/reference.md", fix)+`go run .
go list -m go.etcd.io/etcd/client/v3`, "CLIENT="+client, "CHECKOUT="+checkout)
				if kept := strings.HasSuffix(out, " "+client+"\n"); kept != strings.HasPrefix(fix, "keeps") {
					t.Errorf("after the documented fix that %s, the program %s etcd's client %s, want %s; output:\n%s",
						fix, map[bool]string{true: "still uses", false: "no longer uses"}[kept], client,
						map[bool]string{true: "a newer version", false: "that version"}[kept], out)
				}
			})
		}
	}
}
