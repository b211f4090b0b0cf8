package main

import (
	"context"

	"github.com/berth/berth/lookupclient"
)

// This file has the variants that 0.9.0 cannot build.

func init() { variants["hints"] = serveWithHints }

// serveWithHints is serveProduction for a load balancer that learns the owners.
func serveWithHints(p process) error {
	s, err := newProductionService(p, lookupclient.Kind{MaxQueued: maxInFlight / 2})
	if err != nil {
		return err
	}
	s.OwnerHints = true
	return s.Run(context.Background())
}
