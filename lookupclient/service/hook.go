package service

import (
	"context"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/lookupclient/internal/servicehook"
)

func init() {
	servicehook.RunOn = runOn
	servicehook.Validate = func(service any) error { return service.(*Service).validate() }
	servicehook.ProbeOf = func(service any) healthcheck.Probe { return service.(*Service).probePeer }
}

func runOn(running context.Context, stopRunning context.CancelFunc, service any, n servicehook.Network) error {
	s := service.(*Service)
	s.network = network{listen: n.Listen, dial: n.Dial, transport: n.Transport}
	return s.runUntil(running, stopRunning)
}
