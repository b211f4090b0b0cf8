package jobrow

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// This file converts a header from and to the JSON in its row. docs/internals/jobs.md has the format.

// encodedEntry is an entry with its JSON. A key may have thousands of entries, and a write usually changes only
// one. So successive headers share their unchanged entries, and a write encodes only the others.
type encodedEntry struct {
	Entry
	json []byte
}

func encodeEntry(e Entry) *encodedEntry {
	text, _ := MarshalEnvelope(e) // only invalid Args could fail
	return &encodedEntry{Entry: e, json: text}
}

// ParseHeader is the inverse of [Header.Encode].
func ParseHeader(text string) (*Header, error) {
	if text == "" {
		return &Header{}, nil
	}
	var stored struct {
		Entries []Entry          `json:"jobs"`
		Records []DeliveryRecord `json:"receipts"`
		Floor   int64            `json:"floor"`
	}
	if err := UnmarshalEnvelope([]byte(text), &stored); err != nil {
		return nil, fmt.Errorf("the first line of the row, which has its jobs, is invalid: %w", err)
	}
	h := &Header{records: stored.Records, floor: stored.Floor}
	for _, e := range stored.Entries {
		h.entries = append(h.entries, encodeEntry(e))
	}
	return h, nil
}

// Encode returns the JSON of the header, or "" if the header is empty, so that its row needs none.
func (h *Header) Encode() string {
	if len(h.entries) == 0 && len(h.records) == 0 && h.floor == 0 {
		return ""
	}
	records := []byte("[]")
	if len(h.records) > 0 {
		records, _ = json.Marshal(h.records) // strings cannot fail
	}
	const frameBytes = 64 // the names of the fields, and the floor
	var text strings.Builder
	text.Grow(h.EntriesBytes() + len(records) + frameBytes)
	text.WriteString(`{"jobs":[`)
	for i, e := range h.entries {
		if i > 0 {
			text.WriteByte(',')
		}
		text.Write(e.json)
	}
	text.WriteString(`],"receipts":`)
	text.Write(records)
	text.WriteString(`,"floor":` + strconv.FormatInt(h.floor, 10) + "}")
	return text.String()
}

// EntriesBytes returns the size of the entries as a JSON array, which [EntriesBytesMax] limits. The size omits
// each [Entry.TraceParent], or sampling would decide whether a change fits.
func (h *Header) EntriesBytes() int {
	size := len("[")
	for _, e := range h.entries {
		size += len(e.json) + len(",")
		if e.TraceParent != "" {
			size -= len(`,"traceparent":""`) + len(e.TraceParent)
		}
	}
	return size
}
