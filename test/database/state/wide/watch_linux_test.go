package wide

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const watchers = 10

// watcher opens a watch with its own connection. Its result waits for an event of a key, and is then
// called again for a later key. The watch ends with ctx.
type watcher func(ctx context.Context, s *site) (await func(key string) error)

func hasKey(events []*apiv1.Event, key string) bool {
	return slices.ContainsFunc(events, func(e *apiv1.Event) bool { return e.Key == key })
}

func watchByGRPC(ctx context.Context, s *site) func(string) error {
	stream, err := apiv1.NewPlacementsClient(s.dial(s.T)).Watch(ctx, &apiv1.WatchRequest{})
	s.Must(err)
	return func(key string) error {
		for {
			if m, err := stream.Recv(); err != nil || hasKey(m.Events, key) {
				return err
			}
		}
	}
}

func watchInGo(ctx context.Context, s *site) func(string) error {
	client, err := lookupclient.Open(lookupclient.Config{Servers: s.Servers, TLS: s.TLS})
	s.Must(err)
	context.AfterFunc(ctx, func() { _ = client.Close() })
	var since *lookupclient.Position
	return func(key string) error {
		for update, err := range client.Watch(ctx, lookupclient.WatchConfig{Since: since}) {
			if err != nil || hasKey(update.Events, key) {
				since = &update.Position
				return err
			}
		}
		return io.ErrUnexpectedEOF
	}
}

// awaitText reads lines until one contains a key.
func awaitText(r io.Reader) func(string) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 64<<10), 4<<20)
	return func(key string) error {
		for lines.Scan() {
			if bytes.Contains(lines.Bytes(), []byte(key)) {
				return nil
			}
		}
		return errors.Join(lines.Err(), io.ErrUnexpectedEOF)
	}
}

func watchByHTTP(ctx context.Context, s *site) func(string) error {
	req, err := http.NewRequestWithContext(ctx, "GET", "https://"+s.server.Admin+"/v1/placements:watch", nil)
	s.Must(err)
	resp, err := s.http.Do(req)
	s.Must(err)
	context.AfterFunc(ctx, func() { _ = resp.Body.Close() })
	return awaitText(resp.Body)
}

func watchByCommand(ctx context.Context, s *site) func(string) error {
	r, w, err := os.Pipe()
	s.Must(err)
	p := s.command("watch", "-o", "jsonl")
	p.Cmd.Stdout = w
	p.Start()
	s.Must(w.Close())
	s.stopAfterMeasurement = append(s.stopAfterMeasurement, p)
	context.AfterFunc(ctx, func() { _ = r.Close() })
	return awaitText(r)
}

// timeWatch returns the cost for each placement and watcher, including a share of the placement itself.
func (s *site) timeWatch(open watcher, n int, withCallers bool) time.Duration {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	awaits := make([]func(string) error, watchers)
	for i := range awaits {
		awaits[i] = open(ctx, s)
	}
	defer func() {
		for _, p := range s.stopAfterMeasurement {
			p.Kill()
		}
		s.stopAfterMeasurement = nil
	}()
	awaitAll := func(marker placement.Identity) <-chan error {
		seen := make(chan error, 1)
		go func() { seen <- inParallel(watchers, watchers, func(i int) error { return awaits[i](marker.Key) }) }()
		return seen
	}

	// A watch does not say when it has begun, so repeat an event until each has seen one.
	first := s.newIdentities("invoice", 1, usualKeyBytes)
	for seen := awaitAll(first[0]); len(seen) == 0; time.Sleep(20 * time.Millisecond) {
		s.place(first)
		s.Must(s.Client.Remove(ctx, first[0], 0, nil))
	}

	pids := []int{s.server.PID()}
	if withCallers {
		pids = s.counted(true)
	}
	ids := s.newIdentities("invoice", n, usualKeyBytes)
	return s.timeOf(pids, n*watchers, func() {
		seen := awaitAll(ids[n-1])
		s.place(ids[:n-1])
		s.place(ids[n-1:])
		s.Must(<-seen)
	})
}

func watchRows(b *testing.B) (rows []row) {
	site := lazySite(b)
	for _, n := range []int{700, 7_000} {
		for _, via := range []struct {
			name   string
			open   watcher
			target float64
		}{{viaHTTP, watchByHTTP, 5}, {viaGo, watchInGo, 0}, {viaCommand, watchByCommand, 0}} {
			withCallers := via.name != viaHTTP
			rows = append(rows, row{
				feature: "Watch with ten watchers", via: via.name, input: countText(n, "placements"), target: via.target,
				cost:      func() time.Duration { return site().timeWatch(via.open, n, withCallers) },
				floorName: "gRPC",
				floor:     func() time.Duration { return site().timeWatch(watchByGRPC, n, withCallers) },
			})
		}
	}
	return rows
}
