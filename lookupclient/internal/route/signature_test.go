package route

import (
	"strings"
	"testing"

	"github.com/berth/berth/placement"
)

func TestVerify(t *testing.T) {
	const user = "192.0.2.1:7"
	var ring Keyring
	ring.Add(map[string][]byte{"cart": []byte("one secret"), "note": []byte("another")})
	encode := func(key *Key) string {
		header, _ := new(Buffer).Encode(t.Context(), placement.Identity{Kind: "cart", Key: "1"}, 5, Outgoing{Client: user, Key: key})
		return header
	}
	signed := encode(ring.Key("cart"))
	for header, want := range map[string]bool{
		signed:                      true,
		WithoutMark(signed):         true,
		signed + ";client=10.0.0.1": true, // that part is ignored
		strings.Replace(signed, "192.0.2.1", "10.0.0.1", 1): false,
		strings.Replace(signed, "cart/1", "cart/2", 1):      false,
		encode(ring.Key("note")):                            false,
		encode(ring.Key("unknown")):                         false,
		"cart/1;epoch=5;sig=":                               false,
	} {
		if to, got := Verify([]string{header}); got != want || (got && to.Client != user) {
			t.Errorf("%s: got %t with the client %q, want %t", header, got, to.Client, want)
		}
	}
	ring.Close()
	if _, isSigned := Verify([]string{signed}); isSigned {
		t.Error("the key of a closed client is still accepted")
	}
}
