package service_test

import (
	"errors"
	"testing"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
)

func TestMaxInFlight_Negative(t *testing.T) {
	s := &service.Service{Listen: freeport.Address(t), MaxInFlight: -1}
	s.Client.Servers = []string{freeport.Address(t)}
	if err := s.Run(t.Context()); !errors.Is(err, lookupclient.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
}
