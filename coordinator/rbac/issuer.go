package rbac

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/internal/record"
)

// Limits on JWT issuers.
const (
	MaxIssuers     = 32
	maxKeySetBytes = 64 << 10 // size of an issuer's key set, and of its CA certificates
	maxURLBytes    = 1024
)

// Issuer is a trusted signer of JWTs, such as a Kubernetes cluster that signs service account tokens.
type Issuer struct {
	Name     string // prefix of its identities: team-a/cron from the issuer k8s is k8s/team-a/cron
	URL      string // the "iss" claim of its tokens
	Audience string // the audience that its tokens must have
	// Claim is the JWT claim that supplies the rest of the identity. If empty, the identity is the namespace and name of a
	// Kubernetes service account.
	Claim string
	// Keys is the JSON Web Key Set that verifies the tokens. If empty, nodes fetch the keys from KeysURL.
	Keys    string
	KeysURL string // an https URL; if empty, it is discovered from the issuer
	CACerts string // PEM CA certificates for fetching the keys; if empty, the system's CAs are used

	// Apart allows another issuer to have the same URL, as identically configured Kubernetes clusters do. A token then belongs
	// to the issuer whose keys verify it.
	Apart bool
	// Login enables single sign-on through this issuer. Audience is then Conch's OIDC client ID.
	Login bool
}

// Key implements [Item].
func (i *Issuer) Key() string { return KeyIssuer + i.Name }

func (i *Issuer) serialize(c record.Codec) record.Codec {
	record.String(&c, &i.Name, &i.URL, &i.Audience, &i.Claim, &i.Keys, &i.KeysURL, &i.CACerts)
	return c
}

func (i *Issuer) fields(c record.Codec) record.Codec {
	record.Flag(&c, record.IssuerApart, &i.Apart)
	record.Flag(&c, record.IssuerLogin, &i.Login)
	return c
}

func (i *Issuer) check() error {
	if err := CheckIdentity(i.Name); err != nil || strings.Contains(i.Name, "/") || i.Name+"/" == Certified || i.Name == Anonymous {
		return fmt.Errorf("issuer %.100q: a name of printable bytes without a slash, and not %q, is needed",
			i.Name, strings.TrimSuffix(Certified, "/"))
	}
	if i.URL == "" || len(i.URL) > maxURLBytes || i.Audience == "" || len(i.Audience) > maxURLBytes || len(i.Claim) > MaxIdentity {
		return fmt.Errorf("issuer %q: a URL and an audience of 1 to %d bytes, and a claim of at most %d, are needed",
			i.Name, maxURLBytes, MaxIdentity)
	}
	if len(i.Keys) > maxKeySetBytes || len(i.CACerts) > maxKeySetBytes || len(i.KeysURL) > maxURLBytes {
		return fmt.Errorf("issuer %q: keys and authorities of %d and %d bytes: at most %d are allowed",
			i.Name, len(i.Keys), len(i.CACerts), maxKeySetBytes)
	}
	if i.Keys != "" {
		return nil
	}
	from := i.KeysURL
	if from == "" {
		from = i.URL
	}
	if host, ok := strings.CutPrefix(from, "https://"); !ok || host == "" || strings.ContainsAny(host, "@ ") {
		return fmt.Errorf("issuer %q: its keys are fetched only from an https:// URL, and %.100q is none: give them as a file",
			i.Name, from)
	}
	return nil
}

// Issuers lists the issuers that the cell trusts.
func (t *Table) Issuers() (list []*Issuer) {
	t.Each(KeyIssuer, "", func(_ string, x Item) bool {
		list = append(list, x.(*Issuer))
		return true
	})
	return list
}

// applyIssuer writes or removes an issuer.
func (e *editor) applyIssuer(x *Issuer, remove bool) error {
	if err := e.requireAdminOf(Everything); err != nil {
		return err
	}
	list := e.next.Issuers()
	had := false
	for _, i := range list {
		had = had || i.Name == x.Name
		if remove || i.Name == x.Name || i.URL != x.URL {
			continue
		}
		if !x.Apart {
			return reject(ErrInvalid, "issuer %q has this URL already", i.Name)
		}
		if i.Audience == x.Audience && i.Keys == x.Keys && i.KeysURL == x.KeysURL {
			return reject(ErrInvalid, "issuer %q has this URL, audience and keys already: tokens would fit both", i.Name)
		}
	}
	switch {
	case remove && !had:
		return reject(ErrMissing, "there is no issuer %q", x.Name)
	case remove:
		e.remove(x.Key())
		return nil
	case !had && len(list) >= MaxIssuers:
		return reject(ErrLimit, "%d issuers, which is the limit", MaxIssuers)
	}
	e.put(x)
	e.restrictsAccess = e.restrictsAccess || had
	return nil
}
