//go:build linux

package database

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

type (
	opaque struct{ user string }
	plain  struct {
		N    int64
		Text string
	}
	cached struct {
		Items []string
		//lint:ignore U1000 fill sets it by reflection.
		index map[string]int `json:"-"`
		Seen  opaque         `json:"-"`
	}
	node struct {
		Next     *node
		Children []node          `json:",omitempty"`
		Labels   map[int8]string `json:",omitempty"`
	}
	left      struct{ ID, L int }
	right     struct{ ID, R int }
	ambiguous struct { // JSON stores neither ID
		left
		right
	}
)

// shape is a type of value. usable indicates that Open and every write of valid text must succeed.
type shape struct {
	name   string
	usable bool
	test   func(t *testing.T, lab *shapeLab, s shape)
}

var shapes = []shape{
	{"scalar", true, testShape[uint64]},
	{"text", true, testShape[string]},
	{"bytes", true, testShape[[]byte]},
	{"pointers", true, testShape[**plain]},
	{"set", true, testShape[map[string]struct{}]},
	{"recursive", true, testShape[node]},
	{"cache", true, testShape[cached]},
	{"nested-cache", true, testShape[map[string][]*cached]},
	{"ambiguous", true, testShape[ambiguous]},
	{"embedded-unexported", false, testShape[struct {
		opaque
		Tags map[string]struct{}
	}]},
	{"lock", true, testShape[*struct {
		Mu sync.Mutex
		N  int
	}]},
	{"marshalers", true, testShape[struct {
		At   time.Time
		Addr netip.Addr
		Sum  *big.Int
		Raw  json.RawMessage
	}]},
	{"floats", false, testShape[[]float64]},
	{"any", false, testShape[map[string]any]},
	{"error", false, testShape[struct{ Err error }]},
	{"opaque", false, testShape[opaque]},
	{"nested-opaque", false, testShape[struct{ Seats map[string]opaque }]},
	{"deep-opaque", false, testShape[[][2]*struct{ Seat opaque }]},
	{"big-in-map", false, testShape[map[string]big.Int]},
}

type shapeLab struct {
	site    *site
	cluster *lookuptest.Cluster
	random  *rand.Rand
}

// What the owner sees after a write equals what the next owner loads, or Open or the write fails.
func testShapes(t *testing.T, site *site) {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	lab := &shapeLab{site, cluster, rand.New(rand.NewPCG(testseed.Get(t), 0))}
	for _, s := range shapes {
		t.Run(s.name, func(t *testing.T) { s.test(t, lab, s) })
	}
}

func testShape[T any](t *testing.T, lab *shapeLab, s shape) {
	allowed := func(err error) bool {
		return errors.Is(err, sqlstate.ErrValue) && (!s.usable || strings.Contains(err.Error(), "not UTF-8"))
	}
	values, err := openAs[T](t, lab.site)
	if allowed(err) {
		return
	}
	check(t, err)
	kinds := map[string]lookupclient.Kind{s.name: values.Kind(lookupclient.Kind{})}
	member := lab.cluster.Join(lookupclient.MemberConfig{Name: placement.MemberID(s.name), Kinds: kinds})
	id := placement.Identity{Kind: s.name, Key: "1"}
	p, _, err := lab.cluster.Client().Place(t.Context(), id)
	check(t, err)
	check(t, member.Do(t.Context(), id, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
		for round := range longtest.Rounds(200, 8) {
			var v T
			fill(lab.random, reflect.ValueOf(&v).Elem(), 4)
			returned, err := values.Update(ctx, a, func(current *T) error { *current = v; return nil })
			if allowed(err) {
				returned, err = values.Get(a)
			} else if err == nil && round%2 == 1 {
				err = values.Set(ctx, a, v)
			}
			seen, getErr := values.Get(a)
			loaded, claimErr := direct(values).Claim(ctx, id, a.Epoch)
			if err := errors.Join(err, getErr, claimErr); err != nil {
				return err
			}
			if !reflect.DeepEqual(seen, loaded) || !reflect.DeepEqual(returned, loaded) {
				t.Errorf("Update returned %#v, the owner sees %#v, and the next one loads %#v", returned, seen, loaded)
				break
			}
		}
		return nil
	}))
}

// samples has values for the types that fill cannot build from their parts.
var samples = map[reflect.Type][]any{
	reflect.TypeFor[string]():          {"a", "A", "<&>", "😀", "\x00", "\xff", "{}", "v2:"},
	reflect.TypeFor[float64]():         {0.1, -1e300, 5e-324, math.NaN()},
	reflect.TypeFor[any]():             {1, int64(math.MaxInt64), "a", []byte("a"), plain{N: 1}, &opaque{"ann"}, time.Second},
	reflect.TypeFor[error]():           {errors.New("a")},
	reflect.TypeFor[time.Time]():       {time.Now(), time.Unix(1, 1).In(time.FixedZone("X", 3600))},
	reflect.TypeFor[netip.Addr]():      {netip.MustParseAddr("::1")},
	reflect.TypeFor[big.Int]():         {*big.NewInt(-5)},
	reflect.TypeFor[json.RawMessage](): {json.RawMessage(`{ "a" : {} }`)},
	reflect.TypeFor[sync.Mutex]():      {sync.Mutex{}},
}

// fill gives v a random value, including its unexported fields.
func fill(r *rand.Rand, v reflect.Value, depth int) {
	if depth < 0 || r.IntN(8) == 0 {
		return
	}
	if list := samples[v.Type()]; list != nil {
		v.Set(reflect.ValueOf(list[r.IntN(len(list))]))
		return
	}
	random := func(t reflect.Type) reflect.Value {
		v := reflect.New(t).Elem()
		fill(r, v, depth-1)
		return v
	}
	switch kind := v.Kind(); {
	case v.CanInt():
		v.SetInt(int64(r.Uint64()))
	case v.CanUint():
		v.SetUint(r.Uint64())
	case kind == reflect.Pointer:
		v.Set(random(v.Type().Elem()).Addr())
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range r.IntN(3) {
			v.SetMapIndex(random(v.Type().Key()), random(v.Type().Elem()))
		}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			field := v.Field(i)
			reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(random(field.Type()))
		}
	case kind == reflect.Slice:
		n := r.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		fallthrough
	case kind == reflect.Array:
		for i := range v.Len() {
			v.Index(i).Set(random(v.Type().Elem()))
		}
	}
}
