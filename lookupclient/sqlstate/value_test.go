package sqlstate

import (
	"encoding/json"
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
	_, encodeErr := encode(tree{cache: stamped{N: 1}})
	if err := errors.Join(checkType[ownEncoding](), checkType[tree](), encodeErr); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}
