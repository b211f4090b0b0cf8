// Package revocations applies the certificate revocation lists that the servers send.
package revocations

import (
	"sync"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Receiver records which lists it has applied, so that the servers need not repeat them. The zero
// value has applied none.
type Receiver struct {
	mu     sync.Mutex
	digest string
}

// Digest returns the value for the field revocations_digest of a request. Without TLS it is nil, which
// requests no lists.
func (r *Receiver) Digest(keys *mtls.Keys) *string {
	if keys == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return new(r.digest)
}

// Adopt applies the lists of a response to keys. m is nil if they are unchanged.
func (r *Receiver) Adopt(keys *mtls.Keys, m *apiv1.Revocations, warn func(message string, args ...any)) {
	if m == nil {
		return
	}
	if m.Omitted > 0 {
		warn("the servers' revocation lists are too long to send; unless this process has them in a file, it admits revoked certificates",
			"omitted_lists", m.Omitted, "limit_bytes", apiv1.RevocationBytesMax)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	keys.AdoptCRLs(m.Lists)
	r.digest = m.Digest
}
