package main

import (
	"context"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// memberCommand returns the command line of a member process. berth is the servers' binary, and
// servers is comma-separated.
type memberCommand func(berth, name, servers string) (program string, args []string)

// demoMember is `berth host`, whose kinds have no callbacks.
func demoMember(berth, name, servers string) (string, []string) {
	return berth, []string{"host", "--name", name, "--kinds", confirmedKind + "," + onPlaceKind, "--server", servers}
}

// activatingMember is this program, which then calls runMember.
func activatingMember(_, name, servers string) (string, []string) {
	return "/proc/self/exe", []string{"-host", name, "-servers", servers}
}

// runMember hosts kinds with an empty Activate function, until ctx is done.
func runMember(ctx context.Context, name string, servers []string) error {
	c, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		return err
	}
	defer c.Close()
	kind := lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error { return nil }}
	m, err := c.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ".invalid:1",
		Kinds: map[string]lookupclient.Kind{confirmedKind: kind, onPlaceKind: kind},
	})
	if err != nil {
		return err
	}
	defer m.Close()
	select {
	case <-ctx.Done():
	case <-m.Done():
	}
	return m.Err()
}
