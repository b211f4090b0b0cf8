package main

import (
	"testing"
	"time"

	"github.com/berth/berth/raftnode"
)

// An operator may have chosen the lease, so its warning must fail no script.
func TestStatus_StrictAcceptsShortLease(t *testing.T) {
	shorten := func(c *raftnode.Config) { c.MemberTTL = 2 * time.Second }
	withStatusLab(t, shorten, func(l *statusLab) {
		l.expect("status --strict -o json --server s1:7420", 0, "SHORT_LEASE")
	})
}
