package state

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// This file sends generated arguments between real services in Go, Node.js and Python.
//
// JSON is under test, so the services and the test describe a value in another notation. It has a word for
// each part:
//
//	n       null
//	b0 b1   false and true
//	i-12    an integer
//	f4602…  any other number, as the bits of a float64
//	s00e9   a string, as UTF-16 in hexadecimal
//	[2      a list, followed by its elements
//	{2      an object, followed by its names and values, sorted by name

// depthMax is the limit on nesting in docs/limits.md.
const depthMax = 256

// generated is a random value.
type generated struct {
	words []string
	depth int
	// Not every language has a form for these.
	hasLargeInteger, hasUnpairedSurrogate bool
}

// sampleTexts include what a scanner could mistake for the structure of a frame.
var sampleTexts = []string{
	"", "a", "é", "😀", "\x00", "\n", "\u2028", "\ufffd", "<&>", `\`, `"`, `\"`, "]}", "[{", "args", `,"args":`, `\ud83d`,
	"__proto__", "toJSON", "9007199254740993",
}

func generate(r *rand.Rand) *generated {
	s := &generated{}
	levels := []int{0, 0, 0, 0, 0, 0, depthMax - 1, depthMax}[r.IntN(8)]
	s.words = slices.Repeat([]string{"[1"}, levels)
	s.depth = levels
	if levels > 0 {
		s.addValue(r, levels, 1)
	} else {
		s.addValue(r, 0, 3)
	}
	return s
}

// addValue appends a value that has at most height levels, inside depth others.
func (s *generated) addValue(r *rand.Rand, depth, height int) {
	if height == 0 || r.IntN(4) == 0 {
		s.words = append(s.words, s.newScalar(r))
		return
	}
	s.depth = max(s.depth, depth+1)
	count := r.IntN(4)
	if r.IntN(2) == 0 {
		s.words = append(s.words, fmt.Sprint("[", count))
		for range count {
			s.addValue(r, depth+1, height-1)
		}
		return
	}
	var names []string
	for _, i := range r.Perm(len(sampleTexts))[:count] {
		names = append(names, wordOf(sampleTexts[i]))
	}
	s.words = append(s.words, fmt.Sprint("{", count))
	for _, name := range slices.Sorted(slices.Values(names)) {
		s.words = append(s.words, name)
		s.addValue(r, depth+1, height-1)
	}
}

func (s *generated) newScalar(r *rand.Rand) string {
	sign := int64(1 - 2*r.IntN(2))
	switch r.IntN(12) {
	case 0:
		return []string{"n", "b0", "b1"}[r.IntN(3)]
	case 1, 2:
		return fmt.Sprint("i", sign*[]int64{0, 500, 1<<53 - 1, r.Int64N(1 << 53)}[r.IntN(4)])
	case 3, 4:
		s.hasLargeInteger = true
		return fmt.Sprint("i", sign*(1<<53|r.Int64()>>r.IntN(12)|1)) // no float64 is odd at that size
	case 5, 6:
		number := []float64{0.1, 1e-7, math.SmallestNonzeroFloat64, 1<<51 + 0.5, r.Float64()}[r.IntN(5)]
		return fmt.Sprint("f", int64(math.Float64bits(float64(sign)*number)))
	case 7:
		s.hasUnpairedSurrogate = true
		return wordOf("cut") + "d83d"
	}
	return wordOf(sampleTexts[r.IntN(len(sampleTexts))] + sampleTexts[r.IntN(len(sampleTexts))])
}

func wordOf(text string) string {
	var word strings.Builder
	word.WriteString("s")
	for _, unit := range utf16.Encode([]rune(text)) {
		fmt.Fprintf(&word, "%04x", unit)
	}
	return word.String()
}

// transfer is one generated value on its way. Each has its own pair of keys, so that a failing message holds up no other.
type transfer struct {
	*generated
	key, from, to string
	viaJob        bool // the sender schedules a job, whose result sends its own arguments
}

// wantsRefusal reports whether the sender's change must fail.
func (x transfer) wantsRefusal() bool {
	switch {
	case x.depth > depthMax:
		return true
	case x.from == "go":
		isInAny := x.depth > 0 || x.viaJob // otherwise the arguments are an int64
		return x.hasUnpairedSurrogate || (x.hasLargeInteger && isInAny)
	}
	return x.from == "node" && x.hasLargeInteger
}

// wantsWait reports whether the message must wait with an error, because the type any in Go cannot hold it.
func (x transfer) wantsWait() bool {
	return x.to == "go" && (x.hasLargeInteger || x.hasUnpairedSurrogate)
}

// Arguments arrive exactly as they were sent, or a change fails: the sender's, or that of the receiver's handler.
func TestArguments_BetweenLanguages(t *testing.T) {
	t.Parallel()
	s, relays := startRelays(t)
	r := rand.New(rand.NewPCG(testseed.Get(t), 0))
	languages := []string{"go", "node", "python"}
	var sent []transfer
	for i := range longtest.Rounds(1800, 180) {
		x := transfer{generate(r), fmt.Sprint(i), languages[i%3], languages[i/3%3], r.IntN(2) == 0}
		order := options{"to": x.to, "value": strings.Join(x.words, " "), "viaJob": x.viaJob}
		refusal, err := request("POST", "http://"+relays[x.from].Listen+"/relays/"+x.key, string(toJSON(order)))
		s.Must(err)
		if isRefused := refusal != ""; isRefused != x.wantsRefusal() {
			t.Errorf("%s has sent %.200s with %d levels: got the error %q, want one: %v", x.from, x.words, x.depth, refusal, x.wantsRefusal())
		} else if !isRefused {
			sent = append(sent, x)
		}
	}

	for _, x := range sent {
		got, failure := s.awaitTransfer(x)
		want := strings.Join(x.words, " ")
		if x.wantsWait() {
			want = ""
		}
		if got != want {
			t.Errorf("from %s to %s, %.300s: got %.300q and the error %q, want %.300q", x.from, x.to, x.words, got, failure, want)
		}
	}
}

// awaitTransfer returns the description of what has arrived, or the error with which the arguments wait.
func (s *shop) awaitTransfer(x transfer) (got, failure string) {
	read := func(identity string) (h rowHeader, value struct{ Got string }) {
		var column string
		_ = s.database.QueryRow("SELECT value FROM berth_state WHERE identity = $1", identity).Scan(&column) // it may have no row yet
		h, rest, _ := parseColumn(column)
		_ = json.Unmarshal([]byte(rest), &value)
		return h, value
	}
	proctest.Await(s.T, "the arguments of "+x.from+"/"+x.key+" neither arrive nor fail", func() bool {
		_, receiver := read(x.to + "/" + x.key + "-receiver")
		got = receiver.Got
		if h, _ := read(x.from + "/" + x.key); len(h.Entries) > 0 && strings.Contains(h.Entries[0].Error, "arguments") {
			failure = h.Entries[0].Error
		}
		return got != "" || failure != ""
	})
	return got, failure
}

// startRelays starts a service in each language, whose kind has the name of that language.
func startRelays(t *testing.T) (*shop, map[string]*proctest.Agent) {
	program := buildService(t, "relay")
	s := newShop(t, "express", 1)
	relays := map[string]*proctest.Agent{"go": s.newInstanceInGo(program)}
	for kind, service := range map[string]proctest.Service{
		"node": func(port string) []string { return []string{"node", testDir + "/services/relay.js", port} },
		"python": func(port string) []string {
			return []string{python, "-m", "gunicorn", "--threads", "4", "--bind", "127.0.0.1:" + port, "relay_flask:app"}
		},
	} {
		flags := []string{"--route=" + kind + "=/relays/{key}", "--peer-listen=" + s.Address()}
		relays[kind] = s.NewAgent(kind, service, slices.Concat(flags, s.tls)...)
	}
	for _, a := range relays {
		a.Cmd.Env = append(a.Cmd.Env, "DATABASE_URL=postgres://test@"+s.proxy.address.String()+"/postgres?sslmode=disable")
		original.withLibrary(a.Process).Start()
	}
	for _, a := range relays {
		a.AwaitReady()
	}
	return s, relays
}
