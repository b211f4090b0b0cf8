package apimsg

import "cmp"

const (
	// PageDefault and PageMax are the default and the maximum number of items in a page.
	PageDefault = 50
	PageMax     = 1000
	// ResponseBytesMax bounds the items of a batch or a page. gRPC clients accept 4 MiB by default,
	// and the rest is for the other fields of the response.
	ResponseBytesMax = 4_000_000
)

// PageSize returns the number of items for a page. A request for too many gets PageMax, and its
// caller continues with the page token.
func PageSize(requested, byDefault uint32) int {
	return int(min(cmp.Or(requested, byDefault), PageMax))
}

// HeldMax is how many activations one message may name.
const HeldMax = 1000
