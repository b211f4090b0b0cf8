package mtls

import (
	"bytes"
	"crypto/x509"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
)

// adoptedLists holds the adopted certificate revocation lists (CRLs): those that this process has received
// from other processes, instead of reading them from its CRL file.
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

// ShareAdoptedCRLs makes k share its adopted lists with the other Keys of the process that have the same CA
// file and also call this method. Call it before k is used.
//
// A program opens separate Keys for its client and for its own port, but only the client receives lists from
// the servers. Sharing lets the port reject revoked peers too. It is always safe, because a list applies only
// to the certificates of the CA that has signed it.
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

// AdoptCRLs applies lists that another process has got from its [Keys.CRLs]. That process need not be
// trusted, because a list applies only to the certificates of the CA that has signed it. A revocation from an
// earlier call stays in force, unless its CA has signed a newer list or is no longer trusted.
func (k *Keys) AdoptCRLs(offered [][]byte) {
	if k == nil {
		return
	}
	var lists []crl
	for _, der := range offered {
		if slices.ContainsFunc(lists, func(l crl) bool { return bytes.Equal(l.Raw, der) }) {
			continue
		}
		// The signature is not checked here. A list from an unknown CA is kept too, because that CA may be
		// added to the CA file a little later.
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

// knownLists holds the lists in the CRL file together with the newest adopted lists. It is immutable.
type knownLists struct {
	version         trustVersion // identifies the files and adopted lists that it was built from
	der             [][]byte
	digest, summary string
}

// knownLists returns the current lists. It caches the result, because a server needs the lists for each
// keepalive of each member.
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
		// Servers adopt each other's lists, so an outdated list would circulate forever unless it is dropped
		// here.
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

// CRLs returns the lists in the CRL file and the newest adopted lists, in DER. digest identifies that set of
// lists, and is empty if there are none. The caller must not modify the lists.
func (k *Keys) CRLs() (lists [][]byte, digest string) {
	if k == nil {
		return nil, ""
	}
	known := k.knownLists()
	return known.der, known.digest
}

// RevokedInForce is like [Trust.Revoked], but includes the adopted lists. k must not be nil.
func (k *Keys) RevokedInForce() string { return k.knownLists().summary }
