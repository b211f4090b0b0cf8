package jobrow

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// This file runs the examples that the libraries for Node.js and Python run too. state/testdata/README.md describes
// them.

type headerExamples struct {
	Now    int64
	Limits map[string]int
	Valid  []struct {
		Name, Text, Want string
		EntriesBytes     int
	}
	Invalid []struct{ Name, Text string }
	Changes []struct {
		Name         string
		Header, Want json.RawMessage
		Steps        []exampleStep
	}
}

type exampleStep struct {
	Op, Name, ID, Kind, Key string
	At                      int64
	Args                    json.RawMessage
	IsRefused               bool
	Amendments              []Amendment
	Messages                []Entry
	Want                    struct {
		Ack
		Handled []string
	}
}

func readExamples(t *testing.T) (examples headerExamples) {
	text, err := os.ReadFile("../../../state/testdata/header.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := jsonv2.Unmarshal(text, &examples, json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true)); err != nil {
		t.Fatal(err)
	}
	return examples
}

func TestExamples_Limits(t *testing.T) {
	wantDeepEqual(t, "the limits", map[string]int{
		"nameBytes":       NameBytesMax,
		"idBytes":         IDBytesMax,
		"argsBytes":       ArgsBytesMax,
		"entriesBytes":    EntriesBytesMax,
		"finishingBytes":  FinishingBytesMax,
		"deliveryRecords": DeliveryRecordsMax,
	}, readExamples(t).Limits)
}

func TestExamples_Valid(t *testing.T) {
	for _, example := range readExamples(t).Valid {
		t.Run(example.Name, func(t *testing.T) {
			h := mustParse(t, example.Text)
			want(t, "the text", h.Encode(), example.Want)
			want(t, "the size", h.EntriesBytes(), example.EntriesBytes)
		})
	}
}

func TestExamples_Invalid(t *testing.T) {
	for _, example := range readExamples(t).Invalid {
		if _, err := ParseHeader(example.Text); err == nil {
			t.Errorf("%s: got no error for %s", example.Name, example.Text)
		}
	}
}

func TestExamples_Changes(t *testing.T) {
	newToken := regexp.MustCompile(`"t":"1-[A-Za-z0-9]{16,}`)
	examples := readExamples(t)
	for _, example := range examples.Changes {
		t.Run(example.Name, func(t *testing.T) {
			h := mustParse(t, string(example.Header))
			for _, step := range example.Steps {
				h = step.run(t, h, examples.Now)
			}
			got := newToken.ReplaceAllString(h.Encode(), `"t":"1-new`)
			wantDeepEqual(t, "the header", decodeAny(t, []byte(got)), decodeAny(t, example.Want))
		})
	}
}

// run returns the header after the step. It builds a new entry as lookupclient.Key does.
func (s exampleStep) run(t *testing.T, h *Header, now int64) *Header {
	switch s.Op {
	case "schedule":
		return h.WithJob(Entry{Token: NewToken(1), Name: s.Name, ID: s.ID, At: cmp.Or(s.At, now), Args: s.Args})
	case "cancel":
		next, ok := h.WithCanceled(s.ID)
		want(t, "cancel is refused", !ok, s.IsRefused)
		return next
	case "send":
		return h.With(Entry{Token: NewToken(1), Name: s.Name, To: s.Kind + "/" + s.Key, At: now, Stamp: now, Args: s.Args})
	case "delete":
		return h.WithoutJobs()
	case "amend":
		return h.Amended(s.Amendments)
	case "receive":
		return s.receive(t, h)
	case "forget":
		next, ack := h.Receive(Delivery{IsForget: true, Messages: s.Messages}, nil)
		want(t, "the ack", ack, Ack{Applied: len(s.Messages)})
		return next
	}
	t.Fatalf("unknown op %q", s.Op)
	return nil
}

func (s exampleStep) receive(t *testing.T, h *Header) *Header {
	handled := []string{}
	next, ack := h.Receive(Delivery{Messages: s.Messages}, func(h *Header, message Entry) (*Header, error) {
		if message.Name == "fail" {
			return nil, &HandlerError{errors.New("no")}
		}
		handled = append(handled, strings.Trim(string(message.Args), `"`))
		return h, nil
	})
	ack.Failure = "" // each language has its own text
	want(t, "the ack", ack, s.Want.Ack)
	wantDeepEqual(t, "the handled messages", handled, s.Want.Handled)
	return next
}

func mustParse(t *testing.T, text string) *Header {
	t.Helper()
	h, err := ParseHeader(text)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func decodeAny(t *testing.T, text []byte) (v any) {
	t.Helper()
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return v
}

func wantDeepEqual(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
