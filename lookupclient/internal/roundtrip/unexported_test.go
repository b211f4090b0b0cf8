package roundtrip

import (
	"math/big"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
)

func TestUnexportedData(t *testing.T) {
	type declared struct {
		Lines []line `json:"-"`
		index []int  `json:"-"`
		mu    *sync.Mutex
	}
	type embedding struct{ *line }
	cycle := make([]any, 2)
	cycle[0], cycle[1] = cycle, cycle
	deep := any(line{note: "n"})
	for range LevelsMax - 1 {
		deep = &[]any{deep}
	}
	message := durationpb.New(time.Second)
	proto.Size(message) // fills its caches

	for name, tt := range map[string]struct {
		value any
		want  []string
	}{
		"nil":        {nil, nil},
		"empty":      {order{Lines: []line{{Name: "a"}}, At: time.Now(), Sum: big.NewInt(7), events: []string{}}, nil},
		"declared":   {declared{[]line{{note: "n"}}, []int{1}, new(sync.Mutex)}, nil},
		"message":    {message, nil},
		"cycle":      {cycle, nil},
		"own field":  {order{events: []string{"added"}}, []string{"events"}},
		"each once":  {order{Lines: []line{{note: "a"}, {note: "b"}}, events: []string{"added"}}, []string{"note", "events"}},
		"in a map":   {order{ByName: map[string]*line{"a": {note: "n"}, "b": nil}}, []string{"note"}},
		"in an any":  {order{Extra: [1]line{{note: "n"}}}, []string{"note"}},
		"promoted":   {embedding{&line{note: "n"}}, []string{"note"}},
		"last level": {deep, []string{"note"}},
	} {
		var got []string
		for _, f := range UnexportedData(tt.value) {
			got = append(got, f.in.Field(f.index).Name)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
