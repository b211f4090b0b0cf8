package advertise

import (
	"net/netip"
	"slices"
	"testing"
)

func TestChooseDialable(t *testing.T) {
	for _, tt := range []struct {
		local    []string
		onlyIPv4 bool
		want     string
	}{
		{[]string{"127.0.0.1", "fe80::1", "169.254.0.1", "::ffff:10.0.0.7", "10.0.0.8"}, false, "10.0.0.7"},
		{[]string{"fd00::7", "10.0.0.7"}, false, "fd00::7"},
		{[]string{"fd00::7", "10.0.0.7"}, true, "10.0.0.7"},
		{[]string{"::1"}, false, "127.0.0.1"},
	} {
		var local []netip.Addr
		for _, text := range tt.local {
			local = append(local, netip.MustParseAddr(text))
		}
		if got := chooseDialable(local, tt.onlyIPv4); got.String() != tt.want {
			t.Errorf("chooseDialable(%q, %t) = %v, want %s", tt.local, tt.onlyIPv4, got, tt.want)
		}
	}
}

func TestRouteSources(t *testing.T) {
	if got := routeSources(t.Context(), []string{"no port", "127.0.0.1:7420"}); !slices.Equal(got, []netip.Addr{netip.MustParseAddr("127.0.0.1")}) {
		t.Errorf("got %v, want only 127.0.0.1", got)
	}
}

func TestReplaceWildcard_KeepsOthers(t *testing.T) {
	for _, address := range []string{"shop:80", "127.0.0.1:80", "[::1]:80", "0.0.0.0", ""} {
		if got := ReplaceWildcard(t.Context(), address, nil); got != address {
			t.Errorf("%q became %q, want it unchanged", address, got)
		}
	}
}
