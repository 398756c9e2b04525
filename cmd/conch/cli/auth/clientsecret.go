package auth

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/conch-lock/conch/cmd/conch/config"
)

// googleClient is an OAuth client in the JSON file that Google's console offers for download.
type googleClient struct {
	ID     string `json:"client_id"`
	Secret string `json:"client_secret"`
}

// readClientSecret returns the secret of an OIDC client from a file that has only the secret, or from Google's JSON file.
// The error never contains the secret.
func readClientSecret(path, clientID string) (string, error) {
	text, err := config.ReadSecretText(path)
	if err != nil {
		return "", err
	}
	if isJSON := bytes.HasPrefix(bytes.Join(bytes.Fields(text), nil), []byte(`{"`)); !isJSON {
		secret, err := config.ParseSecret(text)
		if err != nil {
			return "", fmt.Errorf("%s must contain the client secret on a single line, or be the client's JSON file from Google", path)
		}
		return secret, nil
	}
	var file struct{ Installed, Web googleClient } // The key depends on the client's type.
	err = json.Unmarshal(text, &file)
	switch client := cmp.Or(file.Installed, file.Web); {
	case err != nil || client.Secret == "":
		return "", fmt.Errorf("%s is not the JSON file of a Google OAuth client with a secret: use that file, or a file with only the secret", path)
	case client.ID != clientID:
		return "", fmt.Errorf("%s is for the client %.200q, but the cluster uses the client %.200q: use that client's file", path, client.ID, clientID)
	default:
		return client.Secret, nil
	}
}
