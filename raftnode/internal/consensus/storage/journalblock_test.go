package storage

import (
	"encoding/hex"
	"testing"
)

// Every version must read the journals of all others.
func TestBlockHeader_Format(t *testing.T) {
	header := blockHeader{seq: 9, from: 7, part: 2, parts: 3, length: 4, copy: 1}
	block := make([]byte, blockBytes)
	copy(block[headerBytes:], "data")
	header.encode(block)
	const want = "98fda296626a3031090000000000000007000000000000000200030004000100"
	if got := hex.EncodeToString(block[:headerBytes]); got != want {
		t.Errorf("got the header %s, want %s", got, want)
	}
	var decoded blockHeader
	if valid := decoded.decode(block); !valid || decoded != header {
		t.Errorf("decoded %+v (valid: %v), want %+v", decoded, valid, header)
	}
	for at, want := range map[int]int{5: 0, 100: 95, 2: 1021} {
		if got := header.recordStart(at); got != want {
			t.Errorf("recordStart(%d) = %d, want %d", at, got, want)
		}
	}
}
