package jobrow

import (
	"bytes"
	"slices"
	"strings"
)

// This file has the rules by which a change replaces and cancels jobs.

// retrySeparator separates the new token of a retry from the token of the job that it retries.
const retrySeparator = "."

// IdempotencyKey returns the part of a job's token that its handler gets.
func IdempotencyKey(token string) string {
	if _, original, isRetry := strings.Cut(token, retrySeparator); isRetry {
		return original
	}
	return token
}

// WithJob returns the header with a new job, which replaces any job with the same ID.
//
// If the replaced job has failed, and the new one has the same name and arguments, the new one is a retry. The
// failed attempt may have had its side effect, so the retry keeps the [IdempotencyKey]. Its whole token is still
// new, so that a running attempt of the replaced job can store nothing.
func (h *Header) WithJob(job Entry) *Header {
	if job.ID == "" {
		return h.With(job)
	}
	i := slices.IndexFunc(h.entries, func(e *encodedEntry) bool { return e.ID == job.ID })
	if i < 0 {
		return h.With(job)
	}
	replaced := &h.entries[i].Entry
	hasFailed := replaced.Tries > 0 || replaced.Error != "" || strings.Contains(replaced.Token, retrySeparator)
	if hasFailed && replaced.Name == job.Name && bytes.Equal(replaced.Args, job.Args) {
		job.Token += retrySeparator + IdempotencyKey(replaced.Token)
	}
	return h.WithoutID(job.ID).With(job)
}

// WithCanceled returns the header without the job that has an ID. ok is false if no job has that ID, but one has
// that name. The caller may have meant that job, or a job that has finished, so no result would be right for both.
func (h *Header) WithCanceled(id string) (_ *Header, ok bool) {
	if next := h.WithoutID(id); next != h {
		return next, true
	}
	hasName := func(e *Entry) bool { return !e.IsMessage() && e.Name == id }
	return h, h.without(hasName) == h
}
