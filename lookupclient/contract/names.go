package contract

import (
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/placement"
)

// A Storage keeps all its state as cluster locks. The session that holds an identity's spawn lock
// also holds the other locks for that activation, so closing the session removes them atomically:
//
//	berth.storage/SPACE/spawn/KEY                    exclusive: the right to activate, until used
//	berth.storage/SPACE/stored/KEY/NONCE/MEMBER/REF  exclusive: record of a stored activation
//	berth.storage/SPACE/stored/KEY/NONCE             exclusive: record of an unused release
//	berth.storage/SPACE/member/MEMBER                shared: one claim per activation of the member
//	                                                 exclusive: the member is barred
//
// Only the oldest record of a KEY is in effect, so the log order decides between concurrent stores
// and releases. KEY is a hash of the identity, because a lock name is too short to hold both an
// identity and its activation.

// root returns the common prefix of the space's lock names.
func (c *Config) root() string { return "berth.storage/" + c.Space + "/" }

// keyOf returns the KEY that represents id in lock names.
func keyOf(id placement.Identity) string {
	sum := sha256.Sum256([]byte(id.String()))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func (c *Config) spawnName(key string) string { return c.root() + "spawn/" + key }

func (c *Config) storedPrefix(key string) string { return c.root() + "stored/" + key + "/" }

func (c *Config) memberName(m placement.MemberID) string { return c.root() + "member/" + string(m) }

// recordName returns a new, unique lock name for a record. A zero activation records that the spawn
// lock was released unused.
func (c *Config) recordName(key string, a placement.StoredActivation) string {
	name := c.storedPrefix(key) + ulid.Make().String()
	if a == (placement.StoredActivation{}) {
		return name
	}
	return name + "/" + string(a.Member) + "/" + a.Ref
}

// parseRecord parses the part of a record name after storedPrefix. It returns the zero value for a
// release record.
func parseRecord(rest string) placement.StoredActivation {
	_, rest, _ = strings.Cut(rest, "/")
	member, ref, _ := strings.Cut(rest, "/")
	return placement.StoredActivation{Member: placement.MemberID(member), Ref: ref}
}

// claim identifies a held spawn lock by its session and token.
type claim struct{ session, token uint64 }

// ID encodes the claim as a SpawnLock.ID.
func (c claim) ID() string {
	return strconv.FormatUint(c.session, 36) + "." + strconv.FormatUint(c.token, 36)
}

// parseClaim is the inverse of claim.ID. ok is false for any string that ID cannot produce.
func parseClaim(id string) (c claim, ok bool) {
	session, token, _ := strings.Cut(id, ".")
	c.session, _ = strconv.ParseUint(session, 36, 64)
	c.token, _ = strconv.ParseUint(token, 36, 64)
	return c, c.session != 0 && c.token != 0 && c.ID() == id
}

// Prefixes of session holder names. They are shown to operators, and are used to map a claim back
// to its identity.
const (
	holderStore   = "storage "
	holderWaits   = "storage waits "
	holderBarring = "storage bars "
)
