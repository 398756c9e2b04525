package bounds

// The limits of the lists in a status response. A client that gets a full list tells the user where to find the rest.
const (
	// WarningsPerKind limits the warnings about locks, about sessions, about jobs, and about each kind of election.
	WarningsPerKind = 20
	// MaxListedQuotas limits the quotas that are nearly exhausted.
	MaxListedQuotas = 32
	// MaxListedTokens limits the access tokens that expire soon.
	MaxListedTokens = 32
)
