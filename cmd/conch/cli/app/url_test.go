package app

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"testing"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// With its default key exchanges, crypto/tls computes a second key share.
func TestClusterKeySelectsKeyExchangesWithPostQuantumFirst(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	secure, err := trustClusterKey(func() *tls.Config { return &tls.Config{} }, clusterurl.Key(&key.PublicKey))
	if err != nil {
		t.Fatal(err)
	}
	if got := secure().CurvePreferences; len(got) == 0 || got[0] != tls.X25519MLKEM768 {
		t.Errorf("the key exchanges are %v, want a list that starts with X25519MLKEM768", got)
	}
}
