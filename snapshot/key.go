package snapshot

import (
	"math/bits"
	"strings"
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/berth/berth/placement"
)

// KindNumber identifies a kind in the index. Kinds are numbered in order of registration, and the
// numbers are the same on all replicas.
type KindNumber uint16

// key is an identity in the form that the index stores. The kind is a number, and a key that is a
// canonical lowercase UUID is packed into 16 bytes.
type key struct {
	uuid   uuid   // if packed
	text   string // if not packed; the index stores a copy
	kind   KindNumber
	packed bool
}

// set initializes k, packing text if possible, and returns its hash.
func (k *key) set(kind KindNumber, text string, seed uint64) (hash uint64) {
	if len(text) == uuidTextBytes {
		if u, hash, ok := hashUUID(unsafe.StringData(text), packedSeed(seed, kind)); ok {
			k.kind, k.text, k.uuid, k.packed = kind, "", u, true
			return hash
		}
	}
	k.kind, k.text = kind, text
	if k.uuid, k.packed = packUUID(text); k.packed {
		k.text = ""
	}
	return k.hash(seed)
}

// unpacked returns the key as a string.
func (k *key) unpacked() string {
	if !k.packed {
		return k.text
	}
	return unpackUUID(k.uuid)
}

// hash returns the key's hash in an index with the given seed.
func (k *key) hash(seed uint64) uint64 {
	if k.packed {
		return k.uuid.hash(packedSeed(seed, k.kind))
	}
	return xxh3.HashStringSeed(k.text, kindSeed(seed, k.kind))
}

func kindSeed(seed uint64, kind KindNumber) uint64 { return seed ^ uint64(kind)*0x9e3779b97f4a7c15 }

func packedSeed(seed uint64, kind KindNumber) uint64 {
	return bits.RotateLeft64(kindSeed(seed, kind), 32) + 1
}

// size returns the size in bytes of a record with this key.
func (k *key) size() int {
	if k.packed {
		return packedRecordBytes
	}
	return recordHeaderBytes + len(k.text)
}

// identity converts a stored key back to an identity.
func (v *View) identity(k key) placement.Identity {
	text := k.unpacked()
	if !k.packed {
		text = strings.Clone(text) // so that the identity does not keep the page alive
	}
	return placement.Identity{Kind: v.kindName(k.kind), Key: text}
}
