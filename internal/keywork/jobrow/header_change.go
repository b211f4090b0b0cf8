package jobrow

import "slices"

// Report describes what a load or a write has changed in a header. The entry of a job may lack its Args,
// because only the State passes them to the handler. The entry of a message needs them for the delivery.
type Report struct {
	// IsWhole indicates that Put has all entries, as after a load.
	IsWhole bool `json:"isWhole,omitempty"`
	// Put has the new and the amended entries, in the order of the header.
	Put []Entry `json:"put,omitempty"`
	// Removed has the tokens of the removed entries. The queue aborts a running job that is listed here. So
	// the list omits a job that its own result has removed, which would otherwise be aborted just before
	// the call that runs it returns. The runner removes that job when the call has returned.
	Removed []string `json:"removed,omitempty"`
	// Updated is the token of a running job whose handler has stored an update, and so does not hang.
	Updated string `json:"updated,omitempty"`
	// Commit is the state of the row after the load or the write. It may be zero unless Put has a message.
	Commit Commit `json:"commit,omitzero"`
}

// HeaderChange is the difference between a row's stored header and its next one.
type HeaderChange struct {
	// Report is for the runner, once the next header is stored.
	Report Report
	// AlarmMs is the earliest time of an entry that is new or has become earlier, or zero if there is none. The
	// key's alarm must be set for that time before the write: see [AlarmTime].
	AlarmMs int64
}

// ChangeTo compares h with a header that was derived from h.
//
// The methods of Header keep the order of the entries, and add new ones at the end. So one pass over both headers
// finds the difference, and an entry is unchanged if both have the same pointer.
func (h *Header) ChangeTo(next *Header) (c HeaderChange) {
	rest := next.entries
	for _, old := range h.entries {
		isKept := len(rest) > 0 && (rest[0] == old || rest[0].Token == old.Token)
		if !isKept {
			if !slices.Contains(next.finished, old.Token) { // see Report.Removed
				c.Report.Removed = append(c.Report.Removed, old.Token)
			}
			continue
		}
		if rest[0] != old {
			isEarlier := rest[0].At < old.At
			c.put(&rest[0].Entry, isEarlier)
		}
		rest = rest[1:]
	}
	for _, added := range rest {
		c.put(&added.Entry, true)
	}
	return c
}

func (c *HeaderChange) put(e *Entry, needsAlarm bool) {
	c.Report.Put = append(c.Report.Put, *e)
	if needsAlarm && (c.AlarmMs == 0 || e.At < c.AlarmMs) {
		c.AlarmMs = e.At
	}
}

// AsStored returns the header as a load would return it after its write. Derive the next header from that.
func (h *Header) AsStored() *Header {
	stored := *h
	stored.finished, stored.causes = nil, nil
	return &stored
}
