package main

import (
	"slices"
	"testing"
)

func TestMinimize(t *testing.T) {
	for _, c := range []struct {
		need, out, want []int // out of ten faults
		tries           int
	}{
		{nil, nil, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, 1},
		{[]int{3}, nil, []int{0, 1, 2, 4, 5, 6, 7, 8, 9}, 9},
		{[]int{0, 9}, []int{4}, []int{1, 2, 3, 4, 5, 6, 7, 8}, 16},
	} {
		tries := 0
		got := minimize(10, c.out, func(out []int) bool {
			tries++
			return !slices.ContainsFunc(c.need, func(n int) bool { return slices.Contains(out, n) })
		})
		if !slices.Equal(got, c.want) || tries > c.tries {
			t.Errorf("%v are needed: left out are %v, after %d tries; want %v, %d", c.need, got, tries, c.want, c.tries)
		}
	}
}

func TestParseIndexes(t *testing.T) {
	for _, s := range []string{"", "3", "0,12,7"} {
		if n, err := parseIndexes(s); err != nil || formatIndexes(n) != s {
			t.Errorf("parseIndexes(%q) = %v, %v; want a round trip", s, n, err)
		}
	}
	for _, s := range []string{"x", "1,", "1 2"} {
		if n, err := parseIndexes(s); err == nil {
			t.Errorf("parseIndexes(%q) = %v, want an error", s, n)
		}
	}
}
