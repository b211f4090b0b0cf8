package protoactor

import (
	"strings"
	"testing"

	"github.com/berth/berth/placement"
)

var oddNames = []string{
	"", "a", "a.b", "b", ".", "-a", "my/Kind", "my-Kind", "%", "%25", "%#", "%a", "a b", "\x00", "\xff", "é", "\u0085", "a@1",
	strings.Repeat("k", 512), strings.Repeat("k", 513), strings.Repeat("k", 514), strings.Repeat("\n", 200),
}

func TestEncodeKind(t *testing.T) {
	seen := map[string][2]string{}
	for _, cluster := range oddNames {
		for _, kind := range append(oddNames, "b.b") {
			name := encodeKind(cluster, kind)
			if err := placement.ValidateKind(name); err != nil {
				t.Errorf("cluster %q, kind %q: %v", cluster, kind, err)
			}
			if other, ok := seen[name]; ok {
				t.Errorf("%q and %q are both %s", other, [2]string{cluster, kind}, name)
			}
			seen[name] = [2]string{cluster, kind}
		}
	}
}

func TestEncodeKey(t *testing.T) {
	for _, identity := range oddNames {
		id := placement.Identity{Kind: "k", Key: encodeKey(identity)}
		if err := id.Validate(); err != nil {
			t.Fatal(err)
		}
		text := id.Key
		if isHashed(id.Key) {
			text = escapeKey(identity)
		}
		if got, ok := decodeKey(id.Key, text); !ok || got != identity {
			t.Errorf("decoded %q as %q, %t", identity, got, ok)
		}
		if _, ok := decodeKey(id.Key, text+"x"); ok {
			t.Errorf("key %q accepts another identity", id.Key)
		}
		if epoch, ok := epochOf(processName(id, 42)); !ok || epoch != 42 {
			t.Errorf("epoch = %d, %t", epoch, ok)
		}
	}
}

// TestStableNames pins the mapping, on which members of different versions must agree.
func TestStableNames(t *testing.T) {
	for _, c := range [][2]string{
		{encodeKind("shop", "Cart"), "shop.Cart"},
		{encodeKind("shop", "my/Kind"), "shop-my-Kind-02e009da82a2f247aa941e24"},
		{encodeKey("user/42 é"), "user/42 é"},
		{encodeKey("a\tb"), "%a%09b"},
		{encodeKey(strings.Repeat("k", 513)), "%#45a7c7ef95c3417e800362f5672aba16da807261fe7121f3a81b0a0fb6b9a05c"},
		{string(memberName("10.0.0.5:8090")), "10.0.0.5-8090"},
		{string(memberName("[::1]:8090")), "1-8090-923c92a89f62ca7e0da3db02"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
