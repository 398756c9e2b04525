package app

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
)

func TestProofFollowsRotationOfSecretFile(t *testing.T) {
	file, old, next := filepath.Join(t.TempDir(), "secret"), certificates.NewSecret(), certificates.NewSecret()
	var warnings strings.Builder
	a := WithEnvironment(&App{Err: &warnings, Now: New().Now, Zone: New().Zone}, []string{secretFileVariable + "=" + file})
	a.Cmd = &cobra.Command{}
	for _, step := range []struct{ name, content, proved string }{
		{"the first step", old + " next=" + next, old},
		{"the second step", next + " previous=" + old, next},
		{"an incomplete write", old[:10], next},
	} {
		if err := os.WriteFile(file, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		secure, err := secretProofTLS(a)
		if err != nil {
			t.Fatal(err)
		}
		want, err := certificates.ParseSecret(step.proved)
		if err != nil {
			t.Fatal(err)
		}
		if got := secure().Certificates[0].PrivateKey.(ed25519.PrivateKey).Public(); !want.ProofKey().Equal(got) {
			t.Errorf("after %s, the proof has the key %x, want %x", step.name, got, want.ProofKey())
		}
	}
	if want := "still using the previous secret"; !strings.Contains(warnings.String(), want) {
		t.Errorf("the warnings are %q, want %q", &warnings, want)
	}
}
