package app

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
)

func TestCommandIgnoresInheritedNodeCertificateUnlessItIsTheCredential(t *testing.T) {
	t.Chdir(t.TempDir())
	nodes, nodesErr := certificates.OpenCA(".", "nodes", time.Now())
	clients, clientsErr := certificates.OpenCA(".", "clients", time.Now())
	if err := errors.Join(nodesErr, clientsErr); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(nodes.IssueNode("conch", "n1", []string{"pod"}, time.Hour), clients.IssueClient("ann", time.Hour)); err != nil {
		t.Fatal(err)
	}
	const node = " CONCH_DATA_DIR=data CONCH_CERT=n1.pem CONCH_KEY=n1.key CONCH_CACERT=nodes-ca.pem CONCH_ADVERTISE_CLIENT=pod:7654"
	for env, want := range map[string]string{
		"":                                     "n1.pem",
		"CONCH_CERT=ann.pem CONCH_KEY=ann.key": "ann.pem",
		"CONCH_CLIENT_CACERT=clients-ca.pem":   "",
		"CONCH_ADVERTISE_CLIENT=other:7654":    "n1.pem", // a client's certificate with a DNS name
		"CONCH_ADVERTISE_CLIENT=other:7654 CONCH_ADVERTISE_PEER=pod:7754": "",
		"CONCH_CREDENTIAL_FILE=token":                                     "",
		"CONCH_CREDENTIAL_FILE=token CONCH_DATA_DIR=":                     "n1.pem",
		"CONCH_CREDENTIAL_FILE=token CONCH_ENDPOINTS=pod:7654":            "n1.pem",
	} {
		a, cmd := WithEnvironment(&App{}, strings.Fields(env+node)), &cobra.Command{}
		cmd.AddCommand(&cobra.Command{Use: "serve"})
		a.Global.Register(cmd.Flags())
		if err := a.ApplyEnvironment(cmd); err != nil {
			t.Fatal(err)
		}
		a.DefaultToLocalNode(cmd)
		if a.Global.Cert != want {
			t.Errorf("with %q, the command uses the certificate %q, want %q", env, a.Global.Cert, want)
		}
		if want == "" && slices.Contains(a.ChildEnvironment(nil), "CONCH_KEY=n1.key") {
			t.Errorf("with %q, a child command gets the key without its certificate, want neither", env)
		}
	}
}
