package roundtrip

import (
	"reflect"
	"testing"

	"github.com/berth/berth/placement"
)

func TestKeepPrepared(t *testing.T) {
	type guarded struct {
		key   string
		total int
	}
	type cart struct {
		key     string
		Items   map[string]int `json:",omitempty"`
		Notes   []string       `json:",omitempty"`
		Summary guarded
	}
	written := cart{"7", map[string]int{}, []string{}, guarded{"7", 12}}
	var got cart
	KeepPrepared(placement.Identity{Kind: "cart", Key: "7"}, written, written, &got)
	if want := (cart{key: "7", Items: map[string]int{}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}
