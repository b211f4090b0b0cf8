package agent

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestConfig(t *testing.T) {
	for _, c := range []struct {
		want string // the start of the error; empty if the change is valid
		edit func(*Config)
	}{
		{"", func(*Config) {}},
		{"", func(c *Config) { c.Upstream = "http://localhost:3000/" }},
		{"", func(c *Config) { c.Upstream = "[::1]:3000" }},
		{"", func(c *Config) { c.Upstream = "unix:service.sock" }},
		{"", func(c *Config) { c.Command, c.Upstream, c.Hooks, c.PeerListen, c.Member.Name = nil, "", "", "", "" }},
		{"invalid --upstream", func(c *Config) { c.Upstream = "" }},
		{"invalid --upstream", func(c *Config) { c.Upstream = ":3000" }},
		{"invalid --upstream", func(c *Config) { c.Upstream = "192.0.2.1:3000" }},
		{"invalid --upstream", func(c *Config) { c.Upstream = "localhost.example.com:3000" }},
		{"invalid --upstream", func(c *Config) { c.Upstream = "127.0.0.1:8080" }},
		{"invalid --upstream", func(c *Config) { c.Upstream = "unix:" }},
		{"invalid --upstream", func(c *Config) { c.Command = nil }},
		{"invalid --listen", func(c *Config) { c.Listen = "8080" }},
		{"invalid --hooks", func(c *Config) { c.Hooks = "/" }},
		{"invalid --pass", func(c *Config) { c.Pass = []string{"/berth"} }},
		{"", func(c *Config) { c.Hooks, c.Alarms = "", true }},
		{"", func(c *Config) { c.Hooks, c.Pass = "", []string{"/berth"} }},
		{"", func(c *Config) { c.Hooks, c.Alarms, c.Pass = "/hooks", true, []string{"/berth"} }},
		{"invalid --pass", func(c *Config) { c.Hooks, c.Alarms, c.Pass = "", true, []string{"/berth"} }},
		{"invalid --alarms", func(c *Config) { c.Command, c.Upstream, c.Hooks, c.Alarms = nil, "", "", true }},
		{"invalid --health", func(c *Config) { c.Health = "healthz" }},
		{"invalid --stop-timeout", func(c *Config) { c.StopTimeout = 0 }},
		{"invalid --max-connections", func(c *Config) { c.MaxConnections = 0 }},
		{"invalid --max-hooks", func(c *Config) { c.MaxHooks = 0 }},
		{"invalid --shutdown-delay", func(c *Config) { c.ShutdownDelay = -1 }},
		{"invalid --name", func(c *Config) { c.Member.Name = "a b" }},
		{"invalid --label", func(c *Config) { c.Member.Labels = map[string]string{"": "x"} }},
		{"--name is required", func(c *Config) { c.Member.Name = "" }},
		{"--route is required", func(c *Config) { c.Routes = nil }},
		{"--peer-listen is required", func(c *Config) { c.PeerListen = "" }},
		{"--peer-listen is required", func(c *Config) { c.Listen, c.PeerListen = "192.0.2.1:8080", "" }},
		{"--peer-listen is required", func(c *Config) { c.Listen, c.PeerListen, c.Advertise = "127.0.0.1:8080", "", "a1.example" }},
		{"", func(c *Config) { c.Listen, c.PeerListen = "localhost:8080", "" }},
		{"", func(c *Config) { c.Listen, c.PeerListen = "[::1]:8080", "" }},
	} {
		config := validConfig()
		c.edit(&config)
		if _, err := New(config, slog.New(slog.DiscardHandler)); (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", config, err, c.want)
		}
	}
}

func TestConfig_SocketPathLooksRelative(t *testing.T) {
	for upstream, want := range map[string]bool{"unix://a.sock": true, "unix://./a.sock": true, "unix:///a.sock": false, "unix:a.sock": false} {
		config := validConfig()
		config.Upstream = upstream
		var log strings.Builder
		_, err := New(config, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil || strings.Contains(log.String(), "path=/a.sock") != want {
			t.Errorf("%s: got %v and the log %q; want a warning: %v", upstream, err, &log, want)
		}
	}
}

func validConfig() Config {
	c := Config{
		Command: []string{"service"}, Upstream: "127.0.0.1:3000", Listen: ":8080", Hooks: "/berth", Routes: []string{"doc=/docs/{key}"}, MaxConnections: 1,
		StartTimeout: time.Second, HealthInterval: time.Second, HookTimeout: time.Second, ResponseTimeout: time.Second, StopTimeout: time.Second, LeaveTimeout: time.Second,
	}
	c.PeerListen = ":8081"
	c.MaxHooks = 64
	c.Member.Name = "a1"
	return c
}
