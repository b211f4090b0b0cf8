package lookupclient

import (
	"encoding/json"
	"errors"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"
)

func nestedJSON(levels int) json.RawMessage {
	return json.RawMessage(strings.Repeat("[", levels) + `"[{\"["` + strings.Repeat("]", levels))
}

func TestEncodeArgs(t *testing.T) {
	type (
		money   struct{ cents int }
		stamped struct {
			time.Time
			Amount int
		}
		credit struct{ Amount int }
		debit  struct{ Amount int }
		noted  struct {
			amount int
			Note   string
		}
		both struct {
			credit
			debit
		}
		hiding struct {
			credit
			Amount int
		}
		locked struct {
			//lint:ignore U1000 only the encoder's check looks at it
			mu     sync.Mutex
			Amount int
			Cache  money `json:"-"`
		}
		exact struct{ Amount big.Int }
	)
	for name, tt := range map[string]struct {
		args any
		want error
	}{
		"invalid UTF-8":             {map[string]string{"file": "caf\xe9"}, ErrInvalid},
		"invalid raw UTF-8":         {json.RawMessage("\"\xe9\""), ErrInvalid},
		"no exported field":         {struct{ Amount money }{money{500}}, ErrInvalid},
		"one unexported field":      {[]any{noted{500, "rent"}}, ErrInvalid},
		"embedded marshaler":        {stamped{time.Now(), 500}, ErrInvalid},
		"embedded marshaler in any": {map[string]any{"a": stamped{time.Now(), 500}}, ErrInvalid},
		"ambiguous field":           {both{credit: credit{500}}, ErrInvalid},
		"hidden field":              {hiding{credit: credit{500}}, ErrInvalid},
		"marshaler needs a pointer": {exact{*big.NewInt(500)}, ErrInvalid},
		"large integer in any":      {map[string]any{"id": int64(1<<53 + 1)}, ErrInvalid},
		"too deep":                  {nestedJSON(257), ErrLimit},

		"a real U+FFFD":     {"\ufffd", nil},
		"zero hidden field": {hiding{Amount: 500}, nil},
		"ignored fields":    {&locked{Amount: 500, Cache: money{1}}, nil},
		"pointer":           {&exact{*big.NewInt(500)}, nil},
		"large integer":     {map[string]int64{"id": 1<<53 + 1}, nil},
		"time":              {map[string]any{"at": time.Now(), "n": 1}, nil},
		"deepest":           {nestedJSON(256), nil},
	} {
		if text, err := encodeArgs(tt.args); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %.80s and %v, want %v", name, text, err, tt.want)
		}
	}
}

func TestDecodeArgs(t *testing.T) {
	type debit struct {
		AmountCents int
		Note        string
		Rate        float64
		Pair        [2]int
		Other       any
		Raw         json.RawMessage
	}
	for text, isExact := range map[string]bool{
		`{"amount_cents":700}`:                     false,
		`{"Rate":9007199254740993}`:                false,
		`{"Other":{"id":9007199254740993}}`:        false,
		`{"Pair":[1,2,3]}`:                         false,
		`{"Note":"\ufffd\ud83d"}`:                  false,
		`{"amountCents":9007199254740993}`:         true,
		`{"AmountCents":700,"unused":null}`:        true,
		`{"Note":"\ud83d\ude00\uFFFD\\ud83d"}`:     true,
		`{"Raw":["\ud83d",9007199254740993]}`:      true,
		`{"Raw":` + string(nestedJSON(9000)) + `}`: true,
	} {
		if _, err := decodeArgs[debit](json.RawMessage(text)); (err == nil) != isExact {
			t.Errorf("%.80s: got the error %v, want one: %v", text, err, !isExact)
		}
	}
}
