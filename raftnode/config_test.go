package raftnode_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/raftnode"
)

func TestConfig_AllowedHosts(t *testing.T) {
	err := raftnode.Config{Name: "s1", DataDir: "data", AllowedHosts: []string{"a.example", "*.example"}}.Validate()
	if e, ok := errors.AsType[*raftnode.FieldError](err); !ok || e.Field != "AllowedHosts" || e.Value != "*.example" {
		t.Error(err)
	}
}

func TestConfig_ValidateReportsAllErrors(t *testing.T) {
	c := raftnode.Config{
		Name: "a b", RaftAddress: "nowhere", GRPCAddress: "10.1.2.3:1", Advertise: "h\xf6st", Join: []string{"x"}, Expect: 10, Timing: "slow",
		MemberTTL: time.Millisecond, ActivationTimeout: time.Millisecond, PlacementsMax: -1,
	}
	err := c.Validate()
	for _, want := range []string{"config: Name", "DataDir", "RaftAddress", "GRPCAddress", "--insecure", "Advertise", "Join", "Expect", "Timing", "MemberTTL", "ActivationTimeout", "PlacementsMax"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Validate does not report %s: %v", want, err)
		}
	}
	for host, ok := range map[string]bool{
		"s1.berth": true, "10.0.0.1": true, "::1": true, "fe80::1%eth0": true, "s1.berth:7421": false, "10.0.0.1:7421": false, "[::1]": false, "http://s1": false, "a b": false,
	} {
		if err := (raftnode.Config{Name: "s1", DataDir: "x", Advertise: host}).Validate(); (err == nil) != ok {
			t.Errorf("Advertise %q: got %v, want valid: %t", host, err, ok)
		}
	}
	if err := (raftnode.Config{Name: "s1", DataDir: "x", Join: []string{"s1:7421", " s2:7421"}}).Validate(); err == nil || !strings.Contains(err.Error(), " s2") {
		t.Errorf("Join address with a leading space: got %v, want an error that names it", err)
	}
	good := raftnode.Config{Name: "s1", DataDir: "x"}
	if err := good.Validate(); err != nil {
		t.Errorf("defaults: %v", err)
	}
}
