package fsm

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
)

// The decoder agrees with protowire for every tag and length of one byte, on complete and on
// truncated input.
func TestFieldMatchesProtowire(t *testing.T) {
	data := bytes.Repeat([]byte{1}, 300)
	for head := range 1 << 16 {
		data[0], data[1] = byte(head>>8), byte(head)
		for _, size := range []int{1, 1 + int(data[1]), 2 + int(data[1]), len(data)} {
			b := data[:size]
			number, kind, n := protowire.ConsumeField(b)
			valid := n >= 0 && (kind == protowire.VarintType || kind == protowire.Fixed64Type || kind == protowire.BytesType)
			f := field{value: 7, bytes: b} // left over from an earlier field
			rest, err := f.decode(b)
			if (err == nil) != valid {
				t.Fatalf("%x: got error %v, want valid=%t", b, err, valid)
			}
			if !valid {
				continue
			}
			var want []byte
			if kind == protowire.BytesType {
				_, _, tag := protowire.ConsumeTag(b)
				want, _ = protowire.ConsumeBytes(b[tag:])
			}
			if !f.is(number, kind) || len(rest) != size-n || !bytes.Equal(f.bytes, want) {
				t.Fatalf("%x: got %+v and %d more bytes, want field %d of type %d with %x and %d more", b, f, len(rest), number, kind, want, size-n)
			}
		}
	}
}

func TestDecodeLockCommandsAllocatesNothing(t *testing.T) {
	acquire := (&AcquireLock{Name: "l", Session: 1, Mode: placement.LockShared, Wait: true, Delay: time.Second}).append(nil)
	release := (&ReleaseLock{Name: "l", Session: 1, Token: 2, Cancels: [16]byte{3}}).append(nil)
	got := testing.AllocsPerRun(10, func() {
		if _, err := decodeAcquireLock(acquire); err != nil {
			t.Fatal(err)
		}
		if _, err := decodeReleaseLock(release); err != nil {
			t.Fatal(err)
		}
	})
	if got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}
