package sqlstate

import (
	"database/sql"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"net/netip"
	"testing"
	"time"
)

type stamped struct {
	time.Time
	N int
}

type ownEncoding stamped

func (e ownEncoding) MarshalJSON() ([]byte, error) { return json.Marshal([]any{e.Time, e.N}) }

type tree struct {
	Children []*tree
	At       *struct{ time.Time }
	Cache    stamped `json:"-"`
	cache    stamped
}

// An embedded type's marshaler hides the other fields from encoding/json.
func TestCheckType_HiddenFields(t *testing.T) {
	type addressed struct {
		netip.Addr
		N int
	}
	for i, err := range []error{checkType[stamped](), checkType[*addressed](), checkType[struct{ All map[string][]stamped }]()} {
		if !errors.Is(err, ErrValue) {
			t.Errorf("type %d: got %v, want ErrValue", i, err)
		}
	}
	_, encodeErr := encode(tree{cache: stamped{N: 1}}, 0)
	if err := errors.Join(checkType[ownEncoding](), checkType[tree](), encodeErr); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

func TestEncode_NestedStructWithoutExportedFields(t *testing.T) {
	type seat struct{ user string }
	type hall struct{ Best *seat }
	type show struct {
		hall
		Seats map[string]seat
		Other any
		Cache seat `json:"-"`
	}
	ann := seat{"ann"}
	for _, v := range []show{{hall: hall{&ann}}, {Seats: map[string]seat{"A1": ann}}, {Other: []any{ann}}} {
		if _, err := encode(v, 0); !errors.Is(err, ErrValue) {
			t.Errorf("%+v: got %v, want ErrValue", v, err)
		}
	}
	if _, err := encode(show{Seats: map[string]seat{"A1": {}}, Cache: ann}, 0); err != nil {
		t.Errorf("a value that loses nothing: %v", err)
	}
}

func TestEncode_InvalidUTF8(t *testing.T) {
	for _, v := range []any{"a\xff", map[string]int{"\xff": 1}, []string{"\ufffd", "\xff"}} {
		if _, err := encode(v, 0); !errors.Is(err, ErrValue) {
			t.Errorf("%q: got %v, want ErrValue", v, err)
		}
	}
	// JavaScript makes the second by cutting a string within an emoji.
	for _, v := range []any{"\ufffd", json.RawMessage(`"\ud83d"`), []byte("\xff")} {
		if _, err := encode(v, 0); err != nil {
			t.Errorf("%q: got %v, want no error", v, err)
		}
	}
}

// streamed has only the methods of encoding/json/v2, which encoding/json calls too.
type streamed struct{ n int }

func (s streamed) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, s.n) }

func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.n)
}

func TestCheckType_StreamingMarshaler(t *testing.T) {
	type hiding struct {
		streamed
		N int
	}
	if err := checkType[streamed](); err != nil {
		t.Errorf("got %v, want no error", err)
	}
	if err := checkType[hiding](); !errors.Is(err, ErrValue) {
		t.Errorf("beside another field: got %v, want ErrValue", err)
	}
}

func TestDecode_InvalidSchemaPrefix(t *testing.T) {
	for _, text := range []string{"v", "v1", "v:1", "v-1:1", "vx:1", "v1:", "v1:v1:1", "v99999999999999999999:1"} {
		if v, err := decode[int](sql.NullString{String: text, Valid: true}, 1); !errors.Is(err, ErrValue) {
			t.Errorf("%q: got %v, %v; want ErrValue", text, v, err)
		}
	}
}

func TestEncode_Nesting(t *testing.T) {
	type list struct{ Next *list }
	var v *list
	for range 256 {
		v = &list{v}
	}
	if _, err := encode(v, 0); err != nil {
		t.Errorf("256 levels: got %v, want no error", err)
	}
	if _, err := encode(&list{v}, 0); !errors.Is(err, ErrValue) {
		t.Errorf("257 levels: got %v, want ErrValue", err)
	}
}
