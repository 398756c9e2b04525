//go:build unix

package app

import (
	"fmt"
	"os"
	"testing"

	"github.com/spf13/pflag"
)

func TestCredentialFromPipeServesEveryConnection(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fmt.Fprintln(w, "conch_secret")
	_ = w.Close()
	a := &App{}
	a.Global.Register(&pflag.FlagSet{})
	a.Global.CredentialFile = fmt.Sprint("/dev/fd/", r.Fd())
	if err := a.Global.Check(); err != nil {
		t.Fatal(err)
	}
	for connection := range 2 {
		cfg, err := a.ClientConfig()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := cfg.Credential(nil); got != "conch_secret" {
			t.Errorf("connection %d has the credential %q, error %v, want \"conch_secret\"", connection, got, err)
		}
	}
}
