package service

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/peertls"
)

func TestChecklist(t *testing.T) {
	type kind = lookupclient.Kind
	unsetAll := func(s *Service, k *kind) { s.HealthCheck, s.MaxInFlight, s.ShutdownDelay, *k = nil, 0, 0, kind{} }
	const all = `settings="HealthCheck, MaxInFlight, ShutdownDelay, HandlerTimeout of cart, IdleTimeout of cart"`
	for name, tt := range map[string]struct {
		hosts  string // of the listeners
		change func(*Service, *kind)
		want   string // in the only line
	}{
		"complete":               {"::", func(*Service, *kind) {}, ""},
		"nothing":                {"::", unsetAll, all},
		"nothing, on loopback":   {"127.0.0.1 ::1", unsetAll, ""},
		"only PeerListen is out": {"127.0.0.1 10.0.0.7", unsetAll, all},
		"no PeerListen":          {"::", func(s *Service, _ *kind) { s.PeerListen = "" }, `berth's manual" settings=PeerListen`},
		"Trust instead":          {"::", func(s *Service, _ *kind) { s.PeerListen, s.Trust = "", &peertls.Trust{} }, ""},
		"no IdleTimeout":         {"10.0.0.7", func(_ *Service, k *kind) { k.IdleTimeout = 0 }, `settings="IdleTimeout of cart"`},
		"MaxResident instead":    {"10.0.0.7", func(_ *Service, k *kind) { k.IdleTimeout, k.MaxResident = 0, 10 }, ""},
		"default AlarmTimeout":   {"::1", func(_ *Service, k *kind) { k.AlarmTimeout = 0 }, "kind=cart alarm_timeout=1m0s handler_timeout=30s"},
		"equal timeouts":         {"::", func(_ *Service, k *kind) { k.AlarmTimeout = k.HandlerTimeout }, "alarm_timeout=30s"},
		"no alarm":               {"::", func(_ *Service, k *kind) { k.Alarm, k.AlarmTimeout = nil, 0 }, ""},
		"default MaxQueued":      {"::", func(s *Service, _ *kind) { s.MaxInFlight = 999 }, "kind=cart max_queued=1000 max_in_flight=999"},
		"no queue":               {"::", func(s *Service, k *kind) { s.MaxInFlight, k.Serial = 999, false }, ""},
	} {
		s := &Service{HealthCheck: func(context.Context) error { return nil }, MaxInFlight: 1000, ShutdownDelay: time.Second}
		s.PeerListen = ":8081"
		k := kind{Serial: true, IdleTimeout: time.Minute, HandlerTimeout: 30 * time.Second, AlarmTimeout: time.Second}
		k.Alarm = func(context.Context, *lookupclient.Activation) (time.Time, error) { return time.Time{}, nil }
		tt.change(s, &k)
		s.Host("cart", k)
		var listeners []net.Addr
		for host := range strings.FieldsSeq(tt.hosts) {
			listeners = append(listeners, &net.TCPAddr{IP: net.ParseIP(host), Port: 8080})
		}

		var log strings.Builder
		s.logChecklist(slog.New(slog.NewTextHandler(&log, nil)), listeners...)
		if got := log.String(); !strings.Contains(got, tt.want) || strings.Count(got, "\n") != min(1, len(tt.want)) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
