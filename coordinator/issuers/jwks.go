package issuers

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/internal/textfile"
)

// CheckKeys returns an error unless text is a JSON Web Key Set with at least one key that can verify tokens.
func CheckKeys(text []byte) error {
	_, err := parseKeySet(text)
	return err
}

// parseKeySet returns the keys of a JSON Web Key Set that can verify tokens. It skips other keys, as RFC 7517 section 5
// recommends, because issuers publish encryption keys and new key types beside their signing keys.
func parseKeySet(text []byte) (keys []jose.JSONWebKey, err error) {
	text = bytes.TrimSpace(textfile.Decode(text))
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
	var firstErr error
	for i, text := range set.Keys {
		key, err := parseKey(text)
		if err == nil {
			keys = append(keys, key)
		} else if firstErr == nil {
			firstErr = fmt.Errorf("key %d %w", i+1, err)
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("none of the %d keys can verify a token: %w", len(set.Keys), firstErr)
	}
	return keys, nil
}

// parseKey parses a JSON Web Key. If the key cannot verify tokens, the error says why.
func parseKey(text []byte) (key jose.JSONWebKey, err error) {
	var meta struct {
		Type       string   `json:"kty"`
		Use        string   `json:"use"`
		Operations []string `json:"key_ops"`
		Algorithm  string   `json:"alg"`
	}
	if err := json.Unmarshal(text, &meta); err != nil {
		return key, fmt.Errorf("is not a valid key: %w", err)
	}
	err = json.Unmarshal(text, &key)
	switch {
	case meta.Use == "enc", len(meta.Operations) > 0 && !slices.Contains(meta.Operations, "verify") &&
		!slices.Contains(meta.Operations, "sign"):
		return key, errors.New("is an encryption key")
	case meta.Algorithm != "" && !slices.Contains(algorithms, jose.SignatureAlgorithm(meta.Algorithm)):
		return key, fmt.Errorf("has the unsupported algorithm %.50q", meta.Algorithm)
	case errors.Is(err, jose.ErrUnsupportedKeyType):
		return key, fmt.Errorf("has the unsupported key type %.50q", meta.Type)
	case err != nil:
		return key, fmt.Errorf("is malformed: %w", err)
	case !key.Valid() || !key.IsPublic():
		return key, errors.New("is a private or symmetric key: use the public key")
	}
	return key, nil
}
