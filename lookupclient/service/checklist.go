package service

import (
	"cmp"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/berth/berth/lookupclient/internal/kinddefault"
)

// This file compares a service's settings with the checklist of docs/service.md. It only logs.

// logChecklist logs the settings that conflict, and those that production needs. A process that only its own
// machine can reach is taken to be in development.
func (s *Service) logChecklist(logger *slog.Logger, listeners ...net.Addr) {
	s.warnOfConflicts(logger)
	if missing := s.missingSettings(); len(missing) > 0 && slices.ContainsFunc(listeners, isBeyondLoopback) {
		logger.Info("the service lacks settings for production; see docs/service.md#checklist in berth's manual",
			"settings", strings.Join(missing, ", "))
	}
}

func isBeyondLoopback(address net.Addr) bool {
	tcp, ok := address.(*net.TCPAddr)
	return ok && !tcp.IP.IsLoopback()
}

// missingSettings returns the names of the fields that are unset.
func (s *Service) missingSettings() (missing []string) {
	add := func(isUnset bool, name string) {
		if isUnset {
			missing = append(missing, name)
		}
	}
	add(s.HealthCheck == nil, "HealthCheck")
	add(s.MaxInFlight == 0, "MaxInFlight")
	add(s.PeerListen == "" && s.Trust == nil, "PeerListen") // users could pose as a process that forwards
	add(s.ShutdownDelay == 0, "ShutdownDelay")
	for _, name := range slices.Sorted(maps.Keys(s.Member.Kinds)) {
		k := s.Member.Kinds[name]
		add(k.HandlerTimeout == 0, "HandlerTimeout of "+name)
		add(k.IdleTimeout == 0 && k.MaxResident == 0, "IdleTimeout of "+name)
	}
	return missing
}

func (s *Service) warnOfConflicts(logger *slog.Logger) {
	for _, name := range slices.Sorted(maps.Keys(s.Member.Kinds)) {
		k := s.Member.Kinds[name]
		alarmTimeout := cmp.Or(k.AlarmTimeout, kinddefault.AlarmTimeout)
		if k.Alarm != nil && k.HandlerTimeout != 0 && alarmTimeout >= k.HandlerTimeout {
			logger.Warn("a long alarm will stop its activation as a crash; set AlarmTimeout below HandlerTimeout",
				"kind", name, "alarm_timeout", alarmTimeout, "handler_timeout", k.HandlerTimeout)
		}
		maxQueued := cmp.Or(k.MaxQueued, kinddefault.MaxQueued)
		if k.Serial && s.MaxInFlight != 0 && maxQueued > s.MaxInFlight {
			logger.Warn("one busy key can make the service reject all others; set MaxQueued to at most MaxInFlight",
				"kind", name, "max_queued", maxQueued, "max_in_flight", s.MaxInFlight)
		}
	}
}
