package roundtrip

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient/internal/deepcopy"
)

// generator makes random types, and values of them.
type generator struct {
	*rand.Rand
	hasChosenZone bool // a time so far has a zone that JSON drops
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) newType(depth int) reflect.Type {
	if depth == 0 || g.IntN(5) == 0 {
		return reflect.TypeOf(pick[any](g, false, int64(0), uint8(0), 0.0, "", time.Time{}, time.Time{}))
	}
	switch g.IntN(5) {
	case 0:
		return reflect.PointerTo(g.newType(depth - 1))
	case 1:
		return reflect.SliceOf(g.newType(depth - 1))
	case 2:
		return reflect.MapOf(reflect.TypeOf(pick[any](g, "", int64(0))), g.newType(depth-1))
	}
	fields := make([]reflect.StructField, 1+g.IntN(3))
	for i := range fields {
		tag := pick[reflect.StructTag](g, "", "", `json:",omitempty"`)
		fields[i] = reflect.StructField{Name: fmt.Sprint("F", i), Type: g.newType(depth - 1), Tag: tag}
	}
	return reflect.StructOf(fields)
}

func (g *generator) newTime() time.Time {
	at := time.Unix(g.Int64N(1<<33), pick(g, 0, 1000, g.Int64N(1e9)))
	if g.IntN(8) == 0 {
		g.hasChosenZone = true
		return at.In(time.FixedZone("chosen", 19800))
	}
	return pick(g, time.Time{}, time.Now(), at, at.UTC(), at.In(time.FixedZone("", -3661)))
}

func (g *generator) newValue(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	if g.IntN(6) == 0 {
		return v
	}
	switch t.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int64:
		v.SetInt(int64(g.Uint64()))
	case reflect.Uint8:
		v.SetUint(g.Uint64N(256))
	case reflect.Float64:
		v.SetFloat(pick(g, g.NormFloat64(), 1e300, math.Copysign(0, -1)))
	case reflect.String:
		v.SetString(pick(g, "a", "b", "<é>", "\x00\u2028", "\ufffd", "\xff"))
	case reflect.Pointer:
		v.Set(g.newValue(t.Elem()).Addr())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, 0, 0))
		for range g.IntN(4) {
			v.Set(reflect.Append(v, g.newValue(t.Elem())))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range g.IntN(4) {
			if key := g.newValue(t.Key()); !v.MapIndex(key).IsValid() {
				v.SetMapIndex(key, g.newValue(t.Elem()))
			}
		}
	case reflect.Struct:
		if t == timeType {
			v.Set(reflect.ValueOf(g.newTime()))
			break
		}
		for i := range v.NumField() {
			v.Field(i).Set(g.newValue(t.Field(i).Type))
		}
	}
	return v
}

// erase clears all memory that v refers to.
func erase(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		erase(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			erase(v.Index(i))
		}
	case reflect.Map:
		for _, value := range v.Seq2() {
			erase(value)
		}
		v.Clear()
	case reflect.Struct:
		for i := 0; i < v.NumField() && v.Type() != timeType; i++ {
			erase(v.Field(i))
		}
	}
	if v.CanSet() {
		v.SetZero()
	}
}

func mustEncode(t *testing.T, v reflect.Value) string {
	t.Helper()
	text, err := json.Marshal(v.Interface())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Each shortcut of a write gives what plain JSON gives, and shares no memory with the written value.
func TestShortcuts_MatchJSON(t *testing.T) {
	const values = 3000
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	predictions := 0
	for range values {
		g := &generator{Rand: random}
		typ := g.newType(3)
		written := g.newValue(typ)
		text := mustEncode(t, written)
		decoded := reflect.New(typ).Elem()
		if err := json.Unmarshal([]byte(text), decoded.Addr().Interface()); err != nil {
			t.Fatal(err)
		}

		copied := reflect.ValueOf(deepcopy.Of(written.Interface()))
		if !reflect.DeepEqual(copied.Interface(), written.Interface()) {
			t.Fatalf("%v: got the copy %v, want %v", typ, copied, written)
		}
		erase(copied)

		predicted := reflect.New(typ).Elem()
		predicted.Set(written)
		if plainnessOf(typ).isPredictable && unshare(predicted) {
			predictions++
			// Unlike DeepEqual, the text shows the sign of a zero.
			if !reflect.DeepEqual(predicted.Interface(), decoded.Interface()) || mustEncode(t, predicted) != mustEncode(t, decoded) {
				t.Fatalf("%v: got the prediction %v, want %v", typ, predicted, decoded)
			}
			if _, found := dropped(written, predicted, 0); found != g.hasChosenZone {
				t.Fatalf("%v %s: found a dropped zone: got %t, want %t", typ, text, found, g.hasChosenZone)
			}
			erase(predicted)
		}

		if got := mustEncode(t, written); got != text {
			t.Fatalf("%v: after a change to its copies: got %s, want %s", typ, got, text)
		}
	}
	if predictions < values/4 {
		t.Errorf("got %d predictions for %d values, want at least a quarter", predictions, values)
	}
}
