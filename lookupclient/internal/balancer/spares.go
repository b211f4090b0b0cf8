package balancer

import (
	"strconv"
	"strings"
)

// A spare is a further connection to a configured address whose server the client has left. A load
// balancer may lead it to another server, and a firewall that has lost the first connection lets it
// through. Its endpoint is the address with a number, as in "berth:7420#1".

// sparesMax is how many spares the configured addresses share. Each gets at least one.
const sparesMax = 3

// IsSpare reports whether endpoint is a spare.
func IsSpare(endpoint string) bool { return strings.Contains(endpoint, "#") }

// AddressOf returns endpoint without the number of a spare.
func AddressOf(endpoint string) string {
	address, _, _ := strings.Cut(endpoint, "#")
	return address
}

// Spares returns the spares of the given configured addresses.
func (e *EndpointSet) Spares(addresses ...string) (spares []string) {
	for i := range max(1, sparesMax/len(e.Configured())) {
		for _, address := range addresses {
			spares = append(spares, address+"#"+strconv.Itoa(i+1))
		}
	}
	return spares
}
