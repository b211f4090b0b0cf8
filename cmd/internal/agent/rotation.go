package agent

import "github.com/berth/berth/cmd/internal/agent/routes"

// rotationReserve returns the part of the capacity that requests without a key may not use.
//
// A key rotation is a request that has a key and creates another, such as a login. Only the first key's
// owner can take the second, so that agent needs room even if it takes no other new keys.
func rotationReserve(t *routes.Table, capacity int) int {
	if capacity < 2 || !t.HasRotations() {
		return 0
	}
	return max(1, capacity/10)
}
