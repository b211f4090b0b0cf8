package dnsname

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func resolvingTo(ips ...string) Lookup {
	return func(context.Context, string) ([]string, error) { return ips, nil }
}

func TestExpand(t *testing.T) {
	for _, tt := range []struct {
		name, address string
		lookup        Lookup
		want          []string
		several       bool
	}{
		{"sorted", "b:1", resolvingTo("10.0.0.10", "::1", "10.0.0.2"), []string{"b:1/10.0.0.2", "b:1/10.0.0.10", "b:1/::1"}, true},
		{"one machine", "b:1", resolvingTo("::1", "127.0.0.1"), []string{"b:1/127.0.0.1", "b:1/::1"}, false},
		{"repeats and garbage", "b:1", resolvingTo("10.0.0.1", "::ffff:10.0.0.1", "x"), []string{"b:1/10.0.0.1"}, false},
		{"IP address", "[::1]:1", resolvingTo("10.0.0.1"), nil, false},
		{"no lookup", "b:1", nil, nil, false},
		{"failure", "b:1", func(context.Context, string) ([]string, error) { return nil, errors.New("no such host") }, nil, false},
	} {
		if got, several := tt.lookup.Expand(t.Context(), tt.address); !slices.Equal(got, tt.want) || several != tt.several {
			t.Errorf("%s: got %q, %v; want %q, %v", tt.name, got, several, tt.want, tt.several)
		}
	}
	var many []string
	for i := range 2 * AddressesMax {
		many = append(many, fmt.Sprint("10.0.0.", i))
	}
	if got, _ := resolvingTo(many...).Expand(t.Context(), "b:1"); len(got) != AddressesMax {
		t.Errorf("%d endpoints, want %v", len(got), AddressesMax)
	}
}

func TestSplit(t *testing.T) {
	for endpoint, want := range map[string][2]string{
		"b:1": {"b:1", "b:1"}, "b:1/10.0.0.1": {"b:1", "10.0.0.1:1"}, "b:1/::1": {"b:1", "[::1]:1"}, "b:1/path": {"b:1/path", "b:1/path"},
	} {
		if address, dial := Split(endpoint); [2]string{address, dial} != want {
			t.Errorf("Split(%s) = %s, %s; want %s", endpoint, address, dial, want)
		}
	}
}
