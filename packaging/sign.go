package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
)

// signer holds the private OpenPGP key that signs a release. An environment variable names the key's file, which is not in
// the repository.
type signer struct {
	file, passphrase string
	key              *openpgp.Entity
}

// loadSigner reads the signing key. The result is nil if the environment variable is not set.
func loadSigner(getenv func(string) string) (*signer, error) {
	s := &signer{file: getenv("SIGNING_KEY"), passphrase: getenv("SIGNING_PASSPHRASE")}
	if s.file == "" {
		return nil, nil
	}
	f, err := os.Open(s.file)
	if err != nil {
		return nil, fmt.Errorf("SIGNING_KEY: %w", err)
	}
	defer f.Close()
	keys, err := openpgp.ReadArmoredKeyRing(f)
	if err != nil {
		return nil, fmt.Errorf("SIGNING_KEY: %s is no armored key of OpenPGP, as gpg --armor --export-secret-keys writes it: %w",
			s.file, err)
	}
	s.key = keys[0]
	if s.key.PrivateKey == nil {
		return nil, fmt.Errorf("SIGNING_KEY: %s has a public key, and a private one is needed", s.file)
	}
	if s.key.PrivateKey.Encrypted {
		if err := s.key.DecryptPrivateKeys([]byte(s.passphrase)); err != nil {
			return nil, fmt.Errorf("SIGNING_PASSPHRASE does not open %s: %w", s.file, err)
		}
	}
	return s, nil
}

// sign returns a detached, armored signature.
func (s *signer) sign(content []byte) ([]byte, error) {
	var signature bytes.Buffer
	err := openpgp.ArmoredDetachSign(&signature, s.key, bytes.NewReader(content), nil)
	return signature.Bytes(), err
}

// signFile writes a detached signature for `gpg --verify` next to a file, and writes the public key.
func (s *signer) signFile(out, name string) error {
	content, err := os.ReadFile(filepath.Join(out, name))
	if err != nil {
		return err
	}
	signature, err := s.sign(content)
	if err != nil {
		return fmt.Errorf("sign %s: %w", name, err)
	}
	var public bytes.Buffer
	w, err := armor.Encode(&public, openpgp.PublicKeyType, nil)
	if err == nil {
		err = s.key.Serialize(w)
	}
	if err == nil {
		err = w.Close()
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(out, name+".asc"), signature, 0o644)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(out, "KEY.asc"), public.Bytes(), 0o644)
	}
	return err
}
