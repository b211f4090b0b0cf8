package mtls

import (
	"bytes"
	"crypto/x509"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
)

// adoptedLists holds the revocation lists that came from other processes.
type adoptedLists struct {
	atomic.Pointer[[]crl]
	mu sync.Mutex // held while the lists are replaced
}

func newAdoptedLists() *adoptedLists {
	a := &adoptedLists{}
	a.Store(new([]crl))
	return a
}

// adoptedByCAFile maps the path of a CA file to its *adoptedLists. It has an entry for each CA file that
// the process has used.
var adoptedByCAFile sync.Map

// ShareAdoptedCRLs makes k share its adopted lists with the process's other Keys that call this method
// and have the same CA file. A program opens its client and its port separately, and the port thus
// gets what the client receives. That needs no consent: a list counts only for the CA that has signed
// it. Call it before k is used.
func (k *Keys) ShareAdoptedCRLs() {
	if k == nil {
		return
	}
	path, err := filepath.Abs(k.files.CA)
	if err != nil { // the working directory is gone
		path = k.files.CA
	}
	shared, _ := adoptedByCAFile.LoadOrStore(path, k.adopted)
	k.adopted = shared.(*adoptedLists)
}

// AdoptCRLs applies the [Keys.CRLs] of other processes. Their source needs no trust, because a list
// counts only for the CA that has signed it. The revocations of earlier calls stay in force, unless
// their CA has signed a newer list, or is no longer trusted.
func (k *Keys) AdoptCRLs(offered [][]byte) {
	if k == nil {
		return
	}
	var lists []crl
	for _, der := range offered {
		if slices.ContainsFunc(lists, func(l crl) bool { return bytes.Equal(l.Raw, der) }) {
			continue
		}
		// The list of an unknown CA is kept too, because the CA file may get that CA a little later.
		if list, err := parseCRL(der); err == nil {
			lists = append(lists, newCRL(list))
		}
	}
	issuers := k.state.Load().credentials.issuers
	k.adopted.mu.Lock()
	defer k.adopted.mu.Unlock()
	kept, _ := retain(verifiedLists(*k.adopted.Load(), issuers), lists, issuers)
	lists = append(lists, kept...)
	k.adopted.Store(&lists)
}

// verifiedLists returns the lists that one of the issuers has signed.
func verifiedLists(lists []crl, issuers []*x509.Certificate) []crl {
	return slices.DeleteFunc(slices.Clone(lists), func(l crl) bool { return !slices.ContainsFunc(issuers, l.signedBy) })
}

// knownLists holds the lists of the CRL file, and the newest adopted ones. It is immutable.
type knownLists struct {
	version         trustVersion // what it was derived from
	der             [][]byte
	digest, summary string
}

// knownLists returns the current lists. It caches them, because each keepalive of a member asks.
func (k *Keys) knownLists() *knownLists {
	s := k.state.Load()
	version := k.trustVersion(s)
	if cached := k.known.Load(); cached != nil && cached.version == version {
		return cached
	}
	issuers := s.credentials.issuers
	lists := slices.Clone(s.revocations.lists)
	adopted := verifiedLists(*version.adopted, issuers)
	byCA := groupByCA(slices.Concat(lists, adopted), issuers)
	for _, l := range adopted {
		// An outdated list would otherwise circulate among the servers for ever.
		ca, _ := l.ca(issuers)
		isOutdated := slices.ContainsFunc(byCA[ca], l.olderThan)
		isDuplicate := slices.ContainsFunc(lists, func(other crl) bool { return bytes.Equal(l.Raw, other.Raw) })
		if !isOutdated && !isDuplicate {
			lists = append(lists, l)
		}
	}
	known := &knownLists{version: version}
	known.digest, known.summary = summarizeLists(lists)
	for _, l := range lists {
		known.der = append(known.der, l.Raw)
	}
	k.known.Store(known)
	return known
}

// CRLs returns the lists of the CRL file and the newest adopted ones in DER, and a digest of them, which
// is empty if there are none. The caller must not change them.
func (k *Keys) CRLs() (lists [][]byte, digest string) {
	if k == nil {
		return nil, ""
	}
	known := k.knownLists()
	return known.der, known.digest
}

// RevokedInForce is like [Trust.Revoked], but includes the adopted lists. k must not be nil.
func (k *Keys) RevokedInForce() string { return k.knownLists().summary }
