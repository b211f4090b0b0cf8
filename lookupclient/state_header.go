package lookupclient

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/berth/berth/internal/jobs"
)

// This file keeps the header of a row in memory. docs/internals/jobs.md has its format.
//
// A key may have thousands of entries, and a write usually changes one. So each entry keeps its JSON, and
// two headers are compared by their pointers.

// header is a [jobs.Header] that never changes: its methods return another. nil is the header of a State
// without jobs.
type header struct {
	entries  []*headerEntry
	receipts []string
	floor    int64

	// finished has the tokens of the jobs that their own results have removed since the last write.
	finished []string
}

type headerEntry struct {
	jobs.Entry
	json []byte
}

func newHeaderEntry(e jobs.Entry) *headerEntry {
	text, _ := compactJSON(e) // its Args are valid JSON
	return &headerEntry{Entry: e, json: text}
}

// compactJSON is json.Marshal without the escapes for HTML, so that the limits are those of the other languages.
func compactJSON(v any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), err
}

// parseHeader returns the header for a row's JSON, which may be empty.
func parseHeader(text string) (*header, error) {
	if text == "" {
		return &header{}, nil
	}
	var stored jobs.Header
	if err := json.Unmarshal([]byte(text), &stored); err != nil {
		return nil, fmt.Errorf("the first line of the row, which has its jobs, is invalid: %w", err)
	}
	h := &header{receipts: stored.Receipts, floor: stored.Floor}
	for _, e := range stored.Entries {
		h.entries = append(h.entries, newHeaderEntry(e))
	}
	return h, nil
}

// encode returns the JSON of the header, or "" if the row needs none.
func (h *header) encode() string {
	if len(h.entries) == 0 && len(h.receipts) == 0 && h.floor == 0 {
		return ""
	}
	receipts := []byte("[]")
	if len(h.receipts) > 0 {
		receipts, _ = json.Marshal(h.receipts) // strings cannot fail
	}
	const frameBytes = 64 // the names of the fields, and the floor
	var text strings.Builder
	text.Grow(h.entriesBytes() + len(receipts) + frameBytes)
	text.WriteString(`{"jobs":[`)
	for i, e := range h.entries {
		if i > 0 {
			text.WriteByte(',')
		}
		text.Write(e.json)
	}
	text.WriteString(`],"receipts":`)
	text.Write(receipts)
	text.WriteString(`,"floor":` + strconv.FormatInt(h.floor, 10) + "}")
	return text.String()
}

// entriesBytes returns the size of the entries as a JSON array.
func (h *header) entriesBytes() int {
	size := len("[")
	for _, e := range h.entries {
		size += len(e.json) + len(",")
	}
	return size
}

func (h *header) hasEntries() bool { return h != nil && len(h.entries) > 0 }

// find returns the entry with a token, or nil. It begins with the newest, which is the most likely to run.
func (h *header) find(token string) *headerEntry {
	for _, e := range slices.Backward(h.entries) {
		if e.Token == token {
			return e
		}
	}
	return nil
}

// earliestMs returns the earliest time of an entry. The header must have one.
func (h *header) earliestMs() int64 {
	atMs := h.entries[0].At
	for _, e := range h.entries {
		atMs = min(atMs, e.At)
	}
	return atMs
}

func (h *header) with(e jobs.Entry) *header {
	next := *h
	next.entries = append(slices.Clip(h.entries), newHeaderEntry(e))
	return &next
}

func (h *header) without(isRemoved func(*headerEntry) bool) *header {
	if !h.hasEntries() || !slices.ContainsFunc(h.entries, isRemoved) {
		return h
	}
	next := *h
	next.entries = slices.DeleteFunc(slices.Clone(h.entries), isRemoved)
	return &next
}

// withoutJobs is the header after a deletion. A message that is committed must still arrive, and one that
// was received must still be recognized.
func (h *header) withoutJobs() *header {
	return h.without(func(e *headerEntry) bool { return !e.IsMessage() })
}

// withFinished removes a job for its result. The header must have that job.
func (h *header) withFinished(job *headerEntry) *header {
	next := h.without(func(e *headerEntry) bool { return e == job })
	next.finished = append(slices.Clip(h.finished), job.Token)
	return next
}

func (h *header) amended(amendments []jobs.Amendment) *header {
	byToken := make(map[string][]jobs.Amendment, len(amendments))
	for i, a := range amendments {
		byToken[a.Token] = amendments[i : i+1]
	}
	next := *h
	next.entries = make([]*headerEntry, 0, len(h.entries))
	for _, e := range h.entries {
		if byToken[e.Token] == nil {
			next.entries = append(next.entries, e)
			continue
		}
		one := jobs.Header{Entries: []jobs.Entry{e.Entry}}
		if one.Amend(byToken[e.Token]); len(one.Entries) > 0 {
			next.entries = append(next.entries, newHeaderEntry(one.Entries[0]))
		}
	}
	return &next
}

// headerChange is the difference between the stored header and the next.
type headerChange struct {
	report jobs.Report
	// alarmMs is the earliest time of an entry that is new or has become earlier, or zero.
	alarmMs int64
}

// changeTo compares h with a header that was derived from it. That has kept the order of its entries, and
// has the new ones at its end.
func (h *header) changeTo(next *header) (c headerChange) {
	rest := next.entries
	for _, old := range h.entries {
		isKept := len(rest) > 0 && (rest[0] == old || rest[0].Token == old.Token)
		if !isKept {
			if !slices.Contains(next.finished, old.Token) {
				c.report.Removed = append(c.report.Removed, old.Token)
			}
			continue
		}
		if rest[0] != old {
			c.put(rest[0], rest[0].At < old.At)
		}
		rest = rest[1:]
	}
	for _, added := range rest {
		c.put(added, true)
	}
	return c
}

func (c *headerChange) put(e *headerEntry, needsAlarm bool) {
	c.report.Put = append(c.report.Put, e.Entry)
	if needsAlarm && (c.alarmMs == 0 || e.At < c.alarmMs) {
		c.alarmMs = e.At
	}
}
