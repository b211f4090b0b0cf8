package mtls

import (
	"bytes"
	"crypto/x509"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/placement/certid"
)

// revoked holds the revocations that a process has ever learned, from its CRL file or from other processes.
// No later file or message removes one. It is immutable.
type revoked struct {
	// certificates has the permanent entries of all lists that a known CA has signed, and the adopted IDs.
	certificates map[certid.ID]bool
	// lists has the newest lists of each CA and partition. They add the holds, and the entries of CAs that only
	// peers present.
	lists []crl
}

// revokedSet holds the current [revoked].
type revokedSet struct {
	atomic.Pointer[revoked]
	mu sync.Mutex // held while the value is replaced
}

func newRevokedSet() *revokedSet {
	set := &revokedSet{}
	set.Store(&revoked{})
	return set
}

// add adds lists and IDs. It also verifies the earlier lists again, because issuers may have gained their CA.
func (set *revokedSet) add(lists []crl, ids []certid.ID, issuers []*x509.Certificate) {
	set.mu.Lock()
	defer set.mu.Unlock()
	old := set.Load()
	next := &revoked{certificates: map[certid.ID]bool{}}
	maps.Copy(next.certificates, old.certificates)
	ids = slices.Clone(ids)

	// A list of an unknown signer has a series of its own, so a forged list cannot displace a real one.
	type series struct{ issuer, statedCA, partition string }
	newest := map[series][]crl{}
	for _, l := range slices.Concat(old.lists, lists) {
		s := series{issuer: l.issuer(issuers), partition: l.partition()}
		if s.issuer == "" {
			s.statedCA = l.statedCA()
		} else {
			ids = append(ids, l.permanent(s.issuer)...)
		}
		if !slices.ContainsFunc(newest[s], l.isReplacedBy) {
			newest[s] = append(slices.DeleteFunc(newest[s], func(other crl) bool { return other.isReplacedBy(l) }), l)
		}
	}
	for _, id := range ids {
		next.certificates[id] = true
	}
	for _, lists := range newest {
		next.lists = append(next.lists, lists...)
	}
	slices.SortFunc(next.lists, func(a, b crl) int { return bytes.Compare(a.Signature, b.Signature) })

	// A new value makes the sweep verify every open connection again.
	if len(next.certificates) > len(old.certificates) || !slices.EqualFunc(next.lists, old.lists, crl.equal) {
		set.Store(next)
	}
}

func (l crl) equal(other crl) bool { return bytes.Equal(l.Raw, other.Raw) }

// isReplacedBy reports whether another list of the same CA and partition makes l needless. Two copies of a CA's
// directory can write different lists with the same number.
func (l crl) isReplacedBy(other crl) bool {
	if l.olderThan(other) || other.olderThan(l) {
		return l.olderThan(other)
	}
	for serial := range l.serials {
		if !other.serials[serial] {
			return false
		}
	}
	return true
}

// check returns a [*RevokedError] if a certificate in a verified chain is revoked, or is in one of the lists of
// the CRL file.
func (r *revoked) check(chain []*x509.Certificate, inFile []crl) error {
	for i, c := range chain[:len(chain)-1] {
		issuer := chain[i+1]
		id := idOf(issuerOf(issuer), c.SerialNumber)
		lists := func(l crl) bool { return l.revokes(c, issuer) }
		if r.certificates[id] || slices.ContainsFunc(r.lists, lists) || slices.ContainsFunc(inFile, lists) {
			return &RevokedError{id, c}
		}
	}
	return nil
}

// revokedByCAFile maps the path of a CA file to its *revokedSet. It has an entry for each CA file that the
// process has used.
var revokedByCAFile sync.Map

// ShareRevocations makes k share its revocations with the other Keys of the process that have the same CA file
// and also call this method. Call it before k is used.
//
// A program opens separate Keys for its client and for its own port, but only the client receives revocations
// from the servers. Sharing lets the port reject revoked peers too.
func (k *Keys) ShareRevocations() {
	if k == nil {
		return
	}
	path, err := filepath.Abs(k.files.CA)
	if err != nil { // the working directory is gone
		path = k.files.CA
	}
	if shared, isOthers := revokedByCAFile.LoadOrStore(path, k.revoked); isOthers {
		k.revoked = shared.(*revokedSet)
		k.addFile(k.state.Load()) // until now, only k's own set had its file
	}
}

// addFile adds the lists of the CRL file to the revocations.
func (k *Keys) addFile(s *fileState) { k.revoked.add(s.revocations.lists, nil, s.credentials.issuers) }

// Revoked returns the certificates that are revoked for good, in ascending order. k must not be nil.
func (k *Keys) Revoked() []certid.ID { return slices.Sorted(maps.Keys(k.revoked.Load().certificates)) }

// RevokedCount returns the length of [Keys.Revoked].
func (k *Keys) RevokedCount() int { return len(k.revoked.Load().certificates) }

// OwnIDs returns the ID of the certificate in use, followed by those of its intermediate CAs. It returns nil
// without TLS, or if no CA in the CA file has issued the certificate. It does not read the files.
func (k *Keys) OwnIDs() (ids []certid.ID) {
	if k == nil {
		return nil
	}
	own := k.state.Load().credentials
	chain := own.extend(own.chain[:1])
	for i, c := range chain[:len(chain)-1] {
		if id := idOf(issuerOf(chain[i+1]), c.SerialNumber); id.Validate() == nil {
			ids = append(ids, id)
		} else {
			break
		}
	}
	return ids
}
