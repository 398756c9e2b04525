package certs

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

// usedChain returns a port's certificate, followed by the CAs that the certificate depends on. Other CAs that the node knows
// are left out. peerRoots may be nil. The result is empty if the port has no valid certificate.
func usedChain(port *tls.Config, peerRoots *x509.CertPool) []*x509.Certificate {
	var presented []*x509.Certificate
	for _, der := range port.Certificates[0].Certificate {
		if cert, err := x509.ParseCertificate(der); err == nil {
			presented = append(presented, cert)
		}
	}
	if len(presented) == 0 {
		return nil
	}
	for _, roots := range []*x509.CertPool{port.RootCAs, port.ClientCAs, peerRoots} {
		if chain := longestVerifiedChain(presented, roots); chain != nil {
			return chain
		}
	}
	// The node does not know the root, as with a public CA.
	return presentedChain(presented)
}

// longestVerifiedChain returns the longest-lived chain from the first presented certificate to one of the roots, or nil.
func longestVerifiedChain(presented []*x509.Certificate, roots *x509.CertPool) (longest []*x509.Certificate) {
	if roots == nil {
		return nil
	}
	check := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, issuer := range presented[1:] {
		check.Intermediates.AddCert(issuer)
	}
	// A CA that was issued again may be younger than the certificate. An expired chain verifies only at an earlier time.
	leaf := presented[0]
	for _, check.CurrentTime = range []time.Time{time.Now(), leaf.NotAfter, leaf.NotBefore.Add(time.Second)} {
		chains, _ := leaf.Verify(check)
		for _, chain := range chains {
			if longest == nil || chainExpiry(chain).Expiry.After(chainExpiry(longest).Expiry) {
				longest = chain
			}
		}
	}
	return longest
}

// presentedChain returns the first presented certificate and those of the others that have signed it, directly or indirectly.
// Of several versions of a CA, the longest-lived one counts.
func presentedChain(presented []*x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{presented[0]}
	cas := slices.SortedFunc(slices.Values(presented[1:]), func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	for {
		last := chain[len(chain)-1]
		i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool { return last.CheckSignatureFrom(ca) == nil })
		if i < 0 {
			return chain
		}
		issuer := cas[i]
		chain = append(chain, issuer)
		cas = slices.DeleteFunc(cas, func(ca *x509.Certificate) bool { return isSameCA(ca, issuer) })
	}
}

// isSameCA reports whether two certificates have the same name and key, so that either one verifies what the other has signed.
func isSameCA(a, b *x509.Certificate) bool {
	return slices.Equal(a.RawSubject, b.RawSubject) && slices.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo)
}

func chainExpiry(chain []*x509.Certificate) Validity {
	v := validityOf(chain[0])
	for _, c := range chain[1:] {
		v = v.and(validityOf(c))
	}
	return v
}
