package raftgroup

import (
	"fmt"
	"time"
)

// Timing holds a group's timeouts. All servers of a cluster should use the same values.
type Timing struct {
	// Election is the election timeout. If a majority hears nothing from its leader for that long, an
	// election starts. A leader that cannot reach a majority for that long steps down. It must be at
	// least the longest tolerated disk write, because heartbeats wait behind writes.
	Election time.Duration
	// Commit bounds how long an idle follower's commit index may lag.
	Commit time.Duration
	// Transport is the timeout of each RPC. Heartbeats use Election if that is shorter.
	Transport time.Duration
	// Stall is how long a disk write may take before the server stops itself.
	Stall time.Duration
}

// MemberTTL returns the shortest member lease that covers a failover. A member may have only three
// quarters of its lease left. Detection and the election take up to three election timeouts, and the
// member must then reconnect. Retransmissions do not get faster with a short timeout, hence the minimum.
func (t Timing) MemberTTL() time.Duration { return max(5*t.Election, 5*time.Second) }

// RoundTripMax returns the longest round trip between servers that the timeouts cover. The shortest
// timeout allows for two of them, and a new connection takes less than half an election timeout.
func (t Timing) RoundTripMax() time.Duration { return t.Election / 10 }

// The timing profiles.
var (
	// LAN is for servers in one data center.
	LAN = Timing{Election: 500 * time.Millisecond, Commit: 10 * time.Millisecond, Transport: 3 * time.Second, Stall: 5 * time.Second}
	// Local is for servers on one machine.
	Local = Timing{Election: 300 * time.Millisecond, Commit: 5 * time.Millisecond, Transport: 2 * time.Second, Stall: 5 * time.Second}
	// WAN is for servers tens of milliseconds apart.
	WAN = Timing{Election: 2 * time.Second, Commit: 50 * time.Millisecond, Transport: 10 * time.Second, Stall: 10 * time.Second}
)

// TimingNamed returns the profile lan, local or wan.
func TimingNamed(name string) (Timing, error) {
	switch name {
	case "lan":
		return LAN, nil
	case "local":
		return Local, nil
	case "wan":
		return WAN, nil
	}
	return Timing{}, fmt.Errorf("timing %q: must be lan, local or wan", name)
}
