package history

import "strings"

// RoutePrefix starts the name of a client that tests one route to the servers, such as a single
// address or a load balancer. The route's name follows, up to a dot.
const RoutePrefix = "via-"

// RouteOf returns the route that a client or a lock holder tests, with its prefix, and whether it
// tests one.
func RouteOf(client string) (route string, ok bool) {
	route, _, _ = strings.Cut(client, ".")
	return route, strings.HasPrefix(route, RoutePrefix)
}
