package route

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"hash"
	"strings"
	"sync"
)

// This file proves that a member of the request's kind has sent a routing header. On a port that also
// serves users, only such a header may name the user's address, or pass an [Admission].

const (
	signatureParameter = ";sig="
	signatureBytes     = 16
)

// Key signs the headers for one kind.
type Key struct{ macs sync.Pool }

func newKey(secret []byte) *Key {
	return &Key{sync.Pool{New: func() any { return hmac.New(sha256.New, secret) }}}
}

func (k *Key) appendSignature(b, text []byte) []byte {
	mac := k.macs.Get().(hash.Hash)
	defer k.macs.Put(mac)
	mac.Reset()
	mac.Write(text)
	return base64.RawURLEncoding.AppendEncode(b, mac.Sum(nil)[:signatureBytes])
}

// Keyring has the keys that the leader has given the members of one client. They outlast those members,
// because the process still forwards requests after it has left. It is safe for concurrent use.
type Keyring struct{ byKind sync.Map }

// keyrings has each *Keyring of the process that has keys, because the outermost handler of a server
// knows no client.
var keyrings sync.Map

// Add adds or replaces the keys of some kinds.
func (r *Keyring) Add(secrets map[string][]byte) {
	for kind, secret := range secrets {
		r.byKind.Store(kind, newKey(secret))
		keyrings.Store(r, nil)
	}
}

// Close makes [Verify] ignore the keys.
func (r *Keyring) Close() { keyrings.Delete(r) }

// Key returns nil if no member of the client has hosted the kind, or if the leader is too old to send keys.
func (r *Keyring) Key(kind string) *Key {
	value, _ := r.byKind.Load(kind)
	key, _ := value.(*Key)
	return key
}

// Verify reports whether a routing header is signed with a key of this process, and returns the signed part.
func Verify(values []string) (_ Route, isSigned bool) {
	if len(values) != 1 {
		return Route{}, false
	}
	text, rest, hasSignature := strings.Cut(values[0], signatureParameter)
	if !hasSignature {
		return Route{}, false
	}
	to, err := Parse([]string{text})
	if err != nil {
		return Route{}, false
	}
	signature, _, _ := strings.Cut(rest, ";")
	for ring := range keyrings.Range {
		key := ring.(*Keyring).Key(to.Identity.Kind)
		if key != nil && hmac.Equal([]byte(signature), key.appendSignature(nil, []byte(text))) {
			return to, true
		}
	}
	return Route{}, false
}
