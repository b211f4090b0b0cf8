package apimsg

import (
	"testing"
	"uuid"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

func TestParseRequestID_UUIDSpellings(t *testing.T) {
	const want = "1N8AJQ7GN9JT82K5WS9FSVDM6B" // servers of all versions must agree on it
	for _, text := range []string{
		"0192f3a4-5b6c-7000-8000-0123456789ab", "0192F3A4-5B6C-7000-8000-0123456789AB", "0192f3a45b6c700080000123456789ab",
		"{0192f3a4-5b6c-7000-8000-0123456789ab}", "urn:uuid:0192f3a4-5b6c-7000-8000-0123456789ab", "URN:UUID:0192F3A4-5B6C-7000-8000-0123456789AB",
	} {
		if got := ulid.ULID(parseRequestID(text)).String(); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	for _, text := range []string{
		uuid.Nil().String(), "0192f3a4-5b6c-7000-8000-0123456789a", "0192f3a4-5b6c-7000-8000-0123456789ag",
		"10192f3a4-5b6c-7000-8000-0123456789ab1", " 0192f3a4-5b6c-7000-8000-0123456789ab",
	} {
		if got := parseRequestID(text); got != (snapshot.RequestID{}) {
			t.Errorf("%q: got %x, want none", text, got)
		}
	}
}

// UUIDs that differ in one digit, at any position, share none of their derived IDs.
func TestParseRequestID_SimilarUUIDsAreApart(t *testing.T) {
	const base = "0192f3a45b6c700080000123456789ab"
	owners := map[snapshot.RequestID]string{}
	for i := range base {
		for _, digit := range "0123456789abcdef" {
			text := base[:i] + string(digit) + base[i+1:]
			for item := -1; item < 20; item++ { // -1 is the ID itself
				call := ItemRequest(parseRequestID(text), item).Call()
				if other, ok := owners[call]; ok && other != text {
					t.Fatalf("%s and %s share the request ID %x", text, other, call)
				}
				owners[call] = text
			}
		}
	}
}

// Each item of a batch has its own request ID, which is the same in every attempt.
func TestItemRequest_DistinctAndStable(t *testing.T) {
	for _, base := range []snapshot.RequestID{{1}, {6: 0xff, 7: 0xff}, {0: 1, 7: 1}} {
		seen := map[snapshot.RequestID]int{base: -1}
		for i := range apiv1.BatchMax {
			r := ItemRequest(base, i)
			if other, ok := seen[r]; ok {
				t.Fatalf("item %d has the request of item %d", i, other)
			}
			seen[r] = i
			if r != ItemRequest(base, i) {
				t.Errorf("item %d has two requests", i)
			}
		}
	}
	if r := ItemRequest(snapshot.RequestID{}, 5); r != (snapshot.RequestID{}) {
		t.Errorf("no request: %v", r)
	}
}
