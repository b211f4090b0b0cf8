package protoactor

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"

	"github.com/berth/berth/placement"
)

// This file maps protoactor-go's names, which may be any string, to berth's. Members of different
// versions must agree on the mapping, so it must never change.

// encodeKind returns berth's name for a kind of a cluster: CLUSTER.KIND if that is valid and
// unambiguous, and otherwise a name without a dot that ends in a hash.
func encodeKind(clusterName, kind string) string {
	name := clusterName + "." + kind
	if !strings.Contains(clusterName, ".") && placement.ValidateKind(name) == nil {
		return name
	}
	return hashedName(name, strconv.Itoa(len(clusterName))+" "+name)
}

// memberName returns the default name of the member at address.
func memberName(address string) placement.MemberID {
	if name := placement.MemberID(strings.ReplaceAll(address, ":", "-")); name.Validate() == nil {
		return name
	}
	return placement.MemberID(hashedName(address, address))
}

// hashedName returns a valid kind or member name that resembles text, and ends in a hash of unique.
func hashedName(text, unique string) string {
	words := strings.FieldsFunc(text, func(r rune) bool {
		isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		isDigit := '0' <= r && r <= '9'
		return !isLetter && !isDigit
	})
	readable, sum := strings.Join(words, "-"), sha256.Sum256([]byte(unique))
	return strings.TrimPrefix(readable[:min(len(readable), 39)]+"-"+hex.EncodeToString(sum[:12]), "-")
}

const (
	// escapedPrefix starts a key that holds a percent-encoded identity.
	escapedPrefix = "%"
	// hashedPrefix starts a key that holds only the hash of an identity, which was too long.
	hashedPrefix = "%#"
)

// encodeKey returns berth's key for an identity. Most identities are their own key.
func encodeKey(identity string) string {
	if !strings.HasPrefix(identity, escapedPrefix) && (placement.Identity{Kind: "k", Key: identity}).Validate() == nil {
		return identity
	}
	if key := escapeKey(identity); len(key) <= placement.KeyBytesMax {
		return key
	}
	sum := sha256.Sum256([]byte(identity))
	return hashedPrefix + hex.EncodeToString(sum[:])
}

func escapeKey(identity string) string { return escapedPrefix + url.PathEscape(identity) }

func isHashed(key string) bool { return strings.HasPrefix(key, hashedPrefix) }

// decodeKey returns the identity that encodeKey maps to key. The text is key itself or, for a hashed
// key, the result of escapeKey. ok is false if text does not hold that identity.
func decodeKey(key, text string) (identity string, ok bool) {
	identity, escaped := strings.CutPrefix(text, escapedPrefix)
	if escaped {
		identity, _ = url.PathUnescape(identity) // after an error, the comparison below fails
	}
	return identity, encodeKey(identity) == key
}

// processName returns the ID in the PID of an activation. It includes the epoch, so a message for
// an earlier activation becomes a dead letter.
func processName(id placement.Identity, epoch placement.Epoch) string {
	return id.Kind + "/" + id.Key + "@" + strconv.FormatUint(uint64(epoch), 10)
}

// epochOf returns the epoch in a result of processName.
func epochOf(name string) (placement.Epoch, bool) {
	epoch, err := strconv.ParseUint(name[strings.LastIndexByte(name, '@')+1:], 10, 64)
	return placement.Epoch(epoch), err == nil
}
