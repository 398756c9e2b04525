package issuers

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"
)

// CheckKeys returns an error if a text has no keys that could verify a token.
func CheckKeys(text []byte) error {
	_, err := readKeys(text)
	return err
}

// readKeys returns the keys of a JSON Web Key Set that can verify tokens. It skips all others, as RFC 7517
// (5) asks for: issuers add keys of new kinds, and keys for encryption, beside those that they sign with.
func readKeys(text []byte) (keys []jose.JSONWebKey, err error) {
	text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff"))) // some editors begin a file with this mark
	var set struct {
		Keys []json.RawMessage `json:"keys"`
		Type string            `json:"kty"`
	}
	switch err := json.Unmarshal(text, &set); {
	case bytes.HasPrefix(text, []byte("-----BEGIN")):
		return nil, errors.New("the keys are in PEM format: use the JSON Web Key Set from the issuer's jwks_uri")
	case err != nil:
		return nil, fmt.Errorf("invalid JSON Web Key Set: %w", err)
	case set.Keys == nil && set.Type != "":
		return nil, errors.New(`got a single key, expected a JSON Web Key Set: {"keys": [KEY]}`)
	case len(set.Keys) == 0:
		return nil, errors.New(`the JSON Web Key Set has no keys: expected {"keys": [KEY, …]}`)
	}
	var first error
	for i, text := range set.Keys {
		key, err := readKey(text)
		if err == nil {
			keys = append(keys, key)
		} else if first == nil {
			first = fmt.Errorf("key %d %w", i+1, err)
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("none of the %d keys can verify a token: %w", len(set.Keys), first)
	}
	return keys, nil
}

// readKey returns a key that can verify tokens, or what it is instead.
func readKey(text []byte) (key jose.JSONWebKey, err error) {
	var about struct {
		Type       string   `json:"kty"`
		Use        string   `json:"use"`
		Operations []string `json:"key_ops"`
		Algorithm  string   `json:"alg"`
	}
	if err := json.Unmarshal(text, &about); err != nil {
		return key, fmt.Errorf("is not a valid key: %w", err)
	}
	err = json.Unmarshal(text, &key)
	switch {
	case about.Use == "enc", len(about.Operations) > 0 && !slices.Contains(about.Operations, "verify") && !slices.Contains(about.Operations, "sign"):
		return key, errors.New("is an encryption key")
	case about.Algorithm != "" && !slices.Contains(algorithms, jose.SignatureAlgorithm(about.Algorithm)):
		return key, fmt.Errorf("has the unsupported algorithm %.50q", about.Algorithm)
	case errors.Is(err, jose.ErrUnsupportedKeyType):
		return key, fmt.Errorf("has the unsupported key type %.50q", about.Type)
	case err != nil:
		return key, fmt.Errorf("is malformed: %w", err)
	case !key.Valid() || !key.IsPublic():
		return key, errors.New("is a private or symmetric key: use the public key")
	}
	return key, nil
}
