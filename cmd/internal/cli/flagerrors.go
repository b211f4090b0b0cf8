package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// FlagErrors converts the field errors of a [raftnode.Config] to a usage error that names the
// corresponding flags. It returns any other error unchanged.
func FlagErrors(err error) error {
	list, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	flags := map[string]string{
		"Name":              "name",
		"DataDir":           "data-dir",
		"RaftAddress":       "raft-addr",
		"GRPCAddress":       "grpc-addr",
		"HTTPAddress":       "http-addr",
		"Advertise":         "advertise",
		"AllowedHosts":      "allowed-hosts",
		"Join":              "join",
		"Expect":            "expect",
		"Timing":            "timing",
		"MemberTTL":         "member-ttl",
		"ActivationTimeout": "activation-timeout",
		"PlacementsMax":     "max-placements",
		"ReadLease":         "read-lease",
		"TLS.Cert":          "tls-cert",
		"TLS.Key":           "tls-key",
		"TLS.CA":            "tls-ca",
		"AlarmsMax":         "max-alarms",
		"Slot":              "slot",
		"Grants":            "grant",
		"RequireRoles":      "require-roles",
		"JoinCluster":       "join-cluster",
		"ConnectionsMax":    "max-connections",
		"TLS.CRL":           "tls-crl",
		"BackupAgeMax":      "max-backup-age",
		"HistoryMiB":        "history-mib",
	}
	var out []error
	for _, e := range list.Unwrap() {
		var field *raftnode.FieldError
		if !errors.As(e, &field) {
			return err
		}
		out = append(out, fmt.Errorf("invalid --%s %q: %s", flags[field.Field], field.Value, field.Rule))
	}
	return Usagef("%w", errors.Join(out...))
}

// MemberFlagError makes an error of [lookupclient.Client.Join] name the flag of berth host if a
// field of the member is invalid. It returns err.
func MemberFlagError(err error) error {
	flags := map[string]string{"name": "name", "address": "advertise", "kinds": "kinds", "labels": "label", "weight": "weight"}
	var call *lookupclient.Error
	var field *placement.MemberError
	if errors.As(err, &call) && errors.As(err, &field) && flags[field.Field] != "" {
		call.Message = fmt.Sprintf("invalid --%s: %s", flags[field.Field], field.Rule)
	}
	return err
}

// TLSFlagError converts an error about TLS settings to a usage error that names the flags of files.
func TLSFlagError(err error) error { return clientConfigError(lookupclient.Config{}, err) }

// clientConfigError converts an error of [lookupclient.Open], which names fields of the Config, to
// a usage error that names flags.
func clientConfigError(config lookupclient.Config, err error) error {
	var errs []error
	for _, server := range config.Servers {
		if (lookupclient.Config{Servers: []string{server}}).Validate() != nil {
			errs = append(errs, fmt.Errorf("invalid --server %q: must be HOST:PORT, the gRPC address of a server", server))
		}
	}
	if (lookupclient.Config{Cluster: config.Cluster}).Validate() != nil {
		errs = append(errs, fmt.Errorf("invalid --cluster %.80q: must be the ID that berth status shows", config.Cluster))
	}
	for _, file := range findAll[*mtls.FileError](err) {
		errs = append(errs, fmt.Errorf("invalid --tls-%s %q: %w", strings.ToLower(file.Field), file.Path, file.Err))
	}
	if errs == nil {
		return Usagef("%v", err)
	}
	return Usagef("%w", errors.Join(errs...))
}

// findAll returns all errors of type E in err's tree. [errors.As] finds only the first.
func findAll[E error](err error) (found []E) {
	switch e := err.(type) {
	case E:
		return []E{e}
	case interface{ Unwrap() error }:
		return findAll[E](e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, child := range e.Unwrap() {
			found = append(found, findAll[E](child)...)
		}
	}
	return found
}
