package busiest

import (
	"math/rand/v2"
	"strings"

	"github.com/berth/berth/placement"
)

// sampleRatio keeps the Counter's lock out of almost all requests.
const sampleRatio = 64

// Keys estimates the request rates of identities from a random sample. The zero value is ready.
type Keys struct{ counter Counter[string] }

// KeyRate is the estimated rate of requests for an identity.
type KeyRate struct {
	Kind      string  `json:"kind"`
	Key       string  `json:"key"`
	PerSecond float64 `json:"perSecond"`
}

// Observe records one request.
func (k *Keys) Observe(id placement.Identity) {
	if rand.Uint32()%sampleRatio == 0 {
		k.counter.Add(id.Kind+"/"+id.Key, sampleRatio) // a copy, which retains no request
	}
}

// Top returns the busiest identities, busiest first.
func (k *Keys) Top() []KeyRate {
	list := []KeyRate{}
	for _, r := range k.counter.Top() {
		kind, key, _ := strings.Cut(r.Item, "/")
		list = append(list, KeyRate{kind, key, r.PerSecond})
	}
	return list
}
