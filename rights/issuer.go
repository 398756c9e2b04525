package rights

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/record"
)

// Bounds of issuers.
const (
	MaxIssuers = 32
	maxKeys    = 64 << 10 // bytes of the keys of an issuer, and of its authorities
	maxURL     = 1024
)

// Issuer vouches for identities by tokens that it signs (JWT), as Kubernetes does for service accounts.
type Issuer struct {
	Name     string // begins the names of the identities: team-a/cron of k8s is k8s/team-a/cron
	URL      string // in the tokens, as their "iss"
	Audience string // for which they must be made
	// Claim names the claim with the rest of the identity. Empty: it is a service account of
	// Kubernetes, by its namespace and name.
	Claim string
	// Keys verify the tokens, as a JSON Web Key Set. Empty: nodes fetch them from KeysURL.
	Keys        string
	KeysURL     string // https; empty: the issuer tells it
	Authorities string // certify the server with the keys, as PEM; empty: those of the system do

	// Apart: another issuer may have the same URL, as Kubernetes clusters do that were made alike. The keys
	// that verify a token decide whose it is.
	Apart bool
	// Login: people log in with their account there, and the audience is the id of Conch as its client.
	Login bool
}

// Key implements [Item].
func (i *Issuer) Key() string { return KeyIssuer + i.Name }

func (i *Issuer) code(c record.Codec) record.Codec {
	record.String(&c, &i.Name, &i.URL, &i.Audience, &i.Claim, &i.Keys, &i.KeysURL, &i.Authorities)
	return c
}

func (i *Issuer) fields(c record.Codec) record.Codec {
	record.Flag(&c, record.IssuerApart, &i.Apart)
	record.Flag(&c, record.IssuerLogin, &i.Login)
	return c
}

func (i *Issuer) check() error {
	if err := CheckIdentity(i.Name); err != nil || strings.Contains(i.Name, "/") || i.Name+"/" == Certified || i.Name == Anonymous {
		return fmt.Errorf("issuer %.100q: a name of printable bytes without a slash, and not %q, is needed", i.Name, strings.TrimSuffix(Certified, "/"))
	}
	if i.URL == "" || len(i.URL) > maxURL || i.Audience == "" || len(i.Audience) > maxURL || len(i.Claim) > MaxIdentity {
		return fmt.Errorf("issuer %q: a URL and an audience of 1 to %d bytes, and a claim of at most %d, are needed", i.Name, maxURL, MaxIdentity)
	}
	if len(i.Keys) > maxKeys || len(i.Authorities) > maxKeys || len(i.KeysURL) > maxURL {
		return fmt.Errorf("issuer %q: keys and authorities of %d and %d bytes: at most %d are allowed", i.Name, len(i.Keys), len(i.Authorities), maxKeys)
	}
	if i.Keys != "" {
		return nil
	}
	from := i.KeysURL
	if from == "" {
		from = i.URL
	}
	if host, ok := strings.CutPrefix(from, "https://"); !ok || host == "" || strings.ContainsAny(host, "@ ") {
		return fmt.Errorf("issuer %q: its keys are fetched only from an https:// URL, and %.100q is none: give them as a file", i.Name, from)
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

// issuer sets or removes an issuer.
func (e *editor) issuer(x *Issuer, remove bool) error {
	if err := e.administer(Everything); err != nil {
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
			return refuse(ErrInvalid, "issuer %q has this URL already", i.Name)
		}
		if i.Audience == x.Audience && i.Keys == x.Keys && i.KeysURL == x.KeysURL {
			return refuse(ErrInvalid, "issuer %q has this URL, audience and keys already: tokens would fit both", i.Name)
		}
	}
	switch {
	case remove && !had:
		return refuse(ErrMissing, "there is no issuer %q", x.Name)
	case remove:
		e.remove(x.Key())
		return nil
	case !had && len(list) >= MaxIssuers:
		return refuse(ErrLimit, "%d issuers, which is the limit", MaxIssuers)
	}
	e.put(x)
	e.restricts = e.restricts || had
	return nil
}
