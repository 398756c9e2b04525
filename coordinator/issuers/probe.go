package issuers

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/issuerprobe"
)

// rejectProbe returns the error for a probe, which says so if the keys of the probe's issuer cannot be fetched. See [issuerprobe].
func (v *Verifier) rejectProbe(ctx context.Context, trusted []*rbac.Issuer, probe string) error {
	i := slices.IndexFunc(trusted, func(x *rbac.Issuer) bool { return issuerprobe.New(x.Name, x.URL) == probe })
	if i < 0 || trusted[i].Keys != "" {
		return issuerprobe.ErrNotCredential
	}
	for _, k := range v.keySetsForURL(trusted, trusted[i].URL) {
		if k.issuer.Name != trusted[i].Name {
			continue
		}
		if err := k.checkFetch(ctx); err != nil {
			return err
		}
	}
	return issuerprobe.ErrNotCredential
}

// checkFetch returns the result of a recent fetch. Any client can send a probe, so minRefetchInterval applies.
func (k *keySet) checkFetch(ctx context.Context) error {
	k.mu.Lock()
	if k.fetching == nil && time.Since(k.lastFetchAt) >= minRefetchInterval {
		k.fetching, k.prefetched = make(chan struct{}), true
		go k.refresh(context.Background()) // ends within fetchTimeout
	}
	fetched := k.fetching
	k.mu.Unlock()
	if fetched != nil {
		select {
		case <-fetched:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lastErr != nil {
		return fetchFailure(k.lastFetchAt, k.lastErr)
	}
	return nil
}
