package api

import "cmp"

const (
	// pageDefault and pageMax are the default and the maximum number of items in a page.
	pageDefault = 50
	pageMax     = 1000
	// responseBytesMax bounds the items of a batch or a page. gRPC clients accept 4 MiB by default,
	// and the rest is for the other fields of the response.
	responseBytesMax = 4_000_000
)

// pageSize returns the number of items for a page. A request for too many gets pageMax, and its
// caller continues with the page token.
func pageSize(requested, byDefault uint32) int {
	return int(min(cmp.Or(requested, byDefault), pageMax))
}
