// Relay is ../relay.js in Go:
//
//	DATABASE_URL=postgres://... relay LISTEN PEER-LISTEN ADMIN-LISTEN
//
// The environment also has the servers and the TLS files.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

const kind = "go"

type relay struct {
	To  string `json:"to"`
	Got string `json:"got"`
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	relays, err := sqlstate.Open[relay](ctx, db)
	if err != nil {
		return err
	}
	lookupclient.HandleJob(relays, "forward", func(_ context.Context, job *lookupclient.Job[relay, any]) (lookupclient.Change[relay], error) {
		return func(r *relay, key *lookupclient.Key) error { return r.send(key, job.Args) }, nil
	})
	lookupclient.HandleMessage(relays, "take", func(r *relay, _ *lookupclient.Key, m lookupclient.Message[any]) error {
		r.Got = describe(m.Args)
		return nil
	})

	s := &service.Service{Listen: os.Args[1], PeerListen: os.Args[2], AdminListen: os.Args[3]}
	s.Host(kind, relays.Kind(lookupclient.Kind{}))
	s.Handle("POST /relays/{key}", kind, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		_, err := relays.Change(req.Context(), a, func(r *relay, key *lookupclient.Key) error {
			var order struct {
				To, Value string
				ViaJob    bool
			}
			if err := json.NewDecoder(req.Body).Decode(&order); err != nil {
				return err
			}
			r.To = order.To
			args := build(new(strings.Fields(order.Value)))
			if order.ViaJob {
				return key.Schedule("forward", lookupclient.JobOptions{Args: args})
			}
			return r.send(key, args)
		})
		if err != nil {
			fmt.Fprint(w, err)
		}
	})
	return s.Run(ctx)
}

func (r *relay) send(key *lookupclient.Key, args any) error {
	return key.Send(placement.Identity{Kind: r.To, Key: key.Identity().Key + "-receiver"}, "take", args)
}

// build removes the words of one value, and returns that value. The test writes only valid words.
func build(words *[]string) any {
	tag, rest := (*words)[0][0], (*words)[0][1:]
	*words = (*words)[1:]
	n, _ := strconv.ParseInt(rest, 10, 64)
	switch tag {
	case 'b':
		return n == 1
	case 'i':
		return n
	case 'f':
		return math.Float64frombits(uint64(n))
	case 's':
		return buildString(rest)
	case '[':
		list := []any{}
		for range n {
			list = append(list, build(words))
		}
		return list
	case '{':
		object := map[string]any{}
		for range n {
			name := build(words).(string)
			object[name] = build(words)
		}
		return object
	}
	return nil
}

// buildString makes invalid UTF-8 of an unpaired surrogate, because a string in Go has no other form for it.
func buildString(hex string) string {
	var units []uint16
	for digits := range slices.Chunk([]byte(hex), 4) {
		unit, _ := strconv.ParseUint(string(digits), 16, 16)
		units = append(units, uint16(unit))
	}
	runes := utf16.Decode(units)
	if !slices.Equal(utf16.Encode(runes), units) {
		return "\xff"
	}
	return string(runes)
}

func describe(value any) string {
	var text strings.Builder
	switch v := value.(type) {
	case nil:
		return "n"
	case bool:
		return map[bool]string{false: "b0", true: "b1"}[v]
	case float64:
		if v == math.Trunc(v) {
			return fmt.Sprintf("i%.0f", v)
		}
		return fmt.Sprint("f", int64(math.Float64bits(v)))
	case string:
		text.WriteString("s")
		for _, unit := range utf16.Encode([]rune(v)) {
			fmt.Fprintf(&text, "%04x", unit)
		}
	case []any:
		fmt.Fprint(&text, "[", len(v))
		for _, element := range v {
			fmt.Fprint(&text, " ", describe(element))
		}
	case map[string]any:
		fmt.Fprint(&text, "{", len(v))
		for _, name := range slices.SortedFunc(maps.Keys(v), func(a, b string) int { return strings.Compare(describe(a), describe(b)) }) {
			fmt.Fprint(&text, " ", describe(name), " ", describe(v[name]))
		}
	}
	return text.String()
}
