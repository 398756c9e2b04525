package issuers

import (
	"errors"
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// googleIssuer is the issuer of Google's ID tokens, which Google spells with and without https://.
const googleIssuer = "accounts.google.com"

var errNotGoogleLogin = errors.New("the token is not from a login with Conch's client at Google (azp claim): " +
	"log in with conch login --sso; a service account needs an issuer without --client-id")

// checkAuthorizedParty rejects a token from Google's single sign-on issuer unless Conch's own client has requested the token.
//
// The audience proves nothing at Google: all customers share one issuer, and any service account may choose the audience of its token.
// The azp claim names the requester, and Google sets it for both users and service accounts. At other providers, the user's own
// organization decides which clients get Conch's audience, so their tokens may have any azp.
func checkAuthorizedParty(issuer *rbac.Issuer, claims map[string]any) error {
	if !issuer.Login || strings.TrimPrefix(issuer.URL, "https://") != googleIssuer {
		return nil
	}
	if party, _ := claims["azp"].(string); party != issuer.Audience {
		return errNotGoogleLogin
	}
	return nil
}
