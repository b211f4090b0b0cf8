package snapshot

// Special values that seekUUID returns instead of a record offset.
const (
	seekInPage      = -1 // the page is mixed or has more than 16 records: search it in Go
	seekUnsupported = -2 // the text is not a UUID, or there is no fast path for this CPU
)
