package route

import (
	"context"
	"math"
	"math/rand/v2"
	"strconv"

	"github.com/berth/berth/placement"
)

// Target is the placement that an attempt is sent to.
type Target struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	Member   placement.MemberID
	Address  string
	// Incarnation is that of Member.
	Incarnation placement.Incarnation
	// LastKnown indicates that the placement may have ended long ago.
	LastKnown bool
}

// Cluster is what the routers need of their client, beyond its exported methods.
type Cluster interface {
	// Ended returns those of the targets whose placement has certainly ended.
	Ended(ctx context.Context, targets []Target) []Target
	// Absent reports whether the cluster knows of no running process of the target's member at its
	// address. It returns true if the cluster is unavailable. If the cluster responds but cannot
	// tell, it returns t.LastKnown.
	Absent(ctx context.Context, t Target) bool
	// CountRouterError counts a request that got no response from an owner, by its HTTP status.
	CountRouterError(status int)
	// CountShed counts and logs a request that an [Admission] has shed.
	CountShed(ShedReason)
}

// Owners is the state that the routers of one client share.
type Owners struct {
	Cluster Cluster
	Waits   Waits
	Conns   Conns
	Keys    Keyring
	// Number stands for this process in owner hints. It is random, so it reveals no address. It is
	// positive and has 31 bits, because HAProxy stores 32 and takes zero for none.
	Number string
}

// NewOwners returns the state for a client of c.
func NewOwners(c Cluster) *Owners {
	return &Owners{Cluster: c, Waits: Waits{cluster: c}, Conns: Conns{cluster: c}, Number: strconv.Itoa(1 + rand.N(math.MaxInt32))}
}
