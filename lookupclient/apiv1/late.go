package apiv1

import "strconv"

// LateKey is a metadata key of OVERLOADED errors. It indicates that the request arrived too late to
// be deduplicated: the log has advanced so far past Retry.known_index that the result of an earlier
// attempt would no longer be retained. Its value is a newer log index. If no earlier attempt had a
// different outcome, nothing was changed, and the caller may retry with that index as known_index.
const LateKey = "late"

// LateIndex returns the log index under [LateKey] in an error's metadata, or zero if there is none.
func LateIndex(metadata map[string]string) uint64 {
	index, _ := strconv.ParseUint(metadata[LateKey], 10, 64) // a missing or malformed value yields zero
	return index
}
