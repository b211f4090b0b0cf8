package cache

import (
	"fmt"
	"slices"
	"testing"

	"github.com/berth/berth/placement"
)

func TestOnDrop_ReplaceAndReset(t *testing.T) {
	c := New(4)
	var got []string
	c.OnDrop = func(e Entry, why Cause) { got = append(got, fmt.Sprintf("%v %d %s", e.Identity, e.Epoch, why)) }
	c.Reset(0)
	for _, epoch := range []placement.Epoch{1, 2, 2, 1} {
		c.Put(Entry{Identity: placement.Identity{Kind: "cart", Key: "1"}, Member: "m", Epoch: epoch, Index: 5})
	}
	c.Reset(9)
	if want := []string{"cart/1 1 ended", "cart/1 2 reset"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
