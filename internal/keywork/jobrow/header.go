package jobrow

import "slices"

// Header is the first line of a row that has jobs or messages, or has received a message. The zero value is the
// header of a row without that line.
//
// A Header never changes: a method that edits it returns another. So a change that fails leaves nothing behind,
// and a job can read the stored header while a request prepares the next.
//
// A State without jobs has a nil Header. Only [Header.HasEntries], [Header.WithoutID] and [Header.WithoutJobs]
// accept that.
type Header struct {
	entries []*encodedEntry
	records []DeliveryRecord
	// floor is the highest stamp of a message whose delivery record is forgotten.
	floor int64

	// finished has the tokens of the jobs that their own results have removed since the last write. It is not
	// stored, and only affects [Header.ChangeTo].
	finished []string
	// causes is not stored either: see [Header.Causes].
	causes []Cause
}

// HasEntries reports whether the header has a job or a message.
func (h *Header) HasEntries() bool { return h != nil && len(h.entries) > 0 }

// Entries returns the jobs and messages, in the order in which they were added.
func (h *Header) Entries() []Entry {
	entries := make([]Entry, len(h.entries))
	for i, e := range h.entries {
		entries[i] = e.Entry
	}
	return entries
}

// Find returns the entry with a token, or nil. The caller must not modify the entry.
func (h *Header) Find(token string) *Entry {
	for _, e := range slices.Backward(h.entries) { // most jobs run right after they were added
		if e.Token == token {
			return &e.Entry
		}
	}
	return nil
}

// LastToken returns the token of the entry that was added last. The header must have an entry.
func (h *Header) LastToken() string { return h.entries[len(h.entries)-1].Token }

// EarliestMs returns the earliest [Entry.At]. The header must have an entry.
func (h *Header) EarliestMs() int64 {
	atMs := h.entries[0].At
	for _, e := range h.entries {
		atMs = min(atMs, e.At)
	}
	return atMs
}

// With returns the header with a further entry at its end. The entry's Args must be valid JSON, or empty.
func (h *Header) With(e Entry) *Header {
	next := *h
	next.entries = append(slices.Clip(h.entries), encodeEntry(e))
	return &next
}

// WithoutID returns the header without the job that has an ID.
func (h *Header) WithoutID(id string) *Header {
	return h.without(func(e *Entry) bool { return e.ID == id })
}

// WithoutJobs returns the header after the deletion of its key. The messages stay, because a message that is
// committed must arrive. The delivery records and the floor stay, so that a received message is not applied again.
func (h *Header) WithoutJobs() *Header {
	return h.without(func(e *Entry) bool { return !e.IsMessage() })
}

// WithFinished returns the header to store with the result of a job. job must come from h.Find.
func (h *Header) WithFinished(job *Entry) *Header {
	next := h.without(func(e *Entry) bool { return e == job })
	next.finished = append(slices.Clip(h.finished), job.Token)
	return next
}

// without returns h itself if it has no entry to remove.
func (h *Header) without(isRemoved func(*Entry) bool) *Header {
	matches := func(e *encodedEntry) bool { return isRemoved(&e.Entry) }
	if !h.HasEntries() || !slices.ContainsFunc(h.entries, matches) {
		return h
	}
	next := *h
	next.entries = slices.DeleteFunc(slices.Clone(h.entries), matches)
	return &next
}

// Amended returns the header with the runner's amendments.
func (h *Header) Amended(amendments []Amendment) *Header {
	byToken := make(map[string]Amendment, len(amendments))
	for _, a := range amendments {
		byToken[a.Token] = a
	}
	next := *h
	next.entries = make([]*encodedEntry, 0, len(h.entries))
	next.causes = slices.Clip(h.causes)
	for _, e := range h.entries {
		switch a, isAmended := byToken[e.Token]; {
		case !isAmended:
			next.entries = append(next.entries, e)
		case !a.Remove:
			next.entries = append(next.entries, encodeEntry(a.applyTo(e.Entry)))
			if a.Cause.Row != "" {
				next.causes = append(next.causes, a.Cause)
			}
		}
	}
	return &next
}

func (a Amendment) applyTo(e Entry) Entry {
	if a.Sent {
		e.Sent, e.Args, e.Tries, e.Error, e.FailedAt = true, nil, 0, "", 0
	}
	if a.At != 0 {
		e.At = a.At
	}
	if a.Tries != 0 {
		e.Tries = a.Tries
	}
	if a.Error != "" {
		e.Error = a.Error
	}
	if a.FailedAt != 0 {
		e.FailedAt = a.FailedAt
	}
	if a.Hangs != 0 {
		e.Hangs = a.Hangs
	}
	if a.Suspects != nil {
		e.Suspects = *a.Suspects
	}
	e.Stamp = max(e.Stamp, a.Stamp)
	return e
}
