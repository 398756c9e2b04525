package issuers

import "slices"

// LoginMetadata is the part of an issuer's discovery document that determines the parameters of an authorization request.
type LoginMetadata struct {
	SupportedScopes  []string `json:"scopes_supported"`        // optional
	SupportedPrompts []string `json:"prompt_values_supported"` // optional
	EntraCloud       string   `json:"cloud_instance_name"`     // set only by Microsoft Entra ID
}

// offlineAccess is the scope that requests a refresh token.
const offlineAccess = "offline_access"

// Scopes returns the scopes to request for a login.
func (m *LoginMetadata) Scopes() []string {
	scopes := []string{"openid"}
	for _, s := range []string{"email", "profile", offlineAccess} {
		if slices.Contains(m.SupportedScopes, s) || (m.SupportedScopes == nil && s != offlineAccess) {
			scopes = append(scopes, s)
		}
	}
	return scopes
}

// Prompt returns the prompt parameter for a login, or "" if the parameter must be left out.
//
// OpenID Connect Core, section 11, requires prompt=consent for a refresh token, unless the issuer permits offline access on other
// grounds. Entra ID does, and where only administrators may consent, prompt=consent would block every other user's login.
func (m *LoginMetadata) Prompt() string {
	supported := m.SupportedPrompts == nil || slices.Contains(m.SupportedPrompts, "consent")
	if supported && m.EntraCloud == "" && slices.Contains(m.SupportedScopes, offlineAccess) {
		return "consent"
	}
	return ""
}
