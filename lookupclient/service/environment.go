package service

import (
	"fmt"
	"os"
	"strings"

	"github.com/berth/berth/lookupclient"
)

// This file fills settings from the variables that berth's commands read for their flags.

// environment reads variables, and has the names of those that it has found.
type environment struct{ used []string }

// fill sets a field from a variable, unless the program has set the field.
func (e *environment) fill(field *string, name string) {
	if value := os.Getenv(name); *field == "" && value != "" {
		*field = value
		e.used = append(e.used, name)
	}
}

// explain adds the variables to an error, because the program's source does not show that they apply.
func (e *environment) explain(err error) error {
	if err == nil || len(e.used) == 0 {
		return err
	}
	return fmt.Errorf("%w (the environment sets %s)", err, strings.Join(e.used, ", "))
}

// fillService sets the addresses and the run directory.
func (e *environment) fillService(s *Service) {
	e.fill(&s.Listen, "BERTH_LISTEN")
	e.fill(&s.PeerListen, "BERTH_PEER_LISTEN")
	e.fill(&s.AdminListen, "BERTH_ADMIN_LISTEN")
	e.fill(&s.Member.RunDir, "BERTH_RUN_DIR")
}

// fillClient sets the servers and their TLS files. A program that names its own servers may share its
// environment with a client of another cluster, so it gets no files either.
func (e *environment) fillClient(c *lookupclient.Config) {
	if len(c.Servers) > 0 {
		return
	}
	var servers string
	if e.fill(&servers, "BERTH_SERVER"); servers == "" {
		return
	}
	c.Servers = strings.Split(servers, ",")
	if usesTLS(*c) {
		return
	}
	e.fill(&c.TLS.Cert, "BERTH_TLS_CERT")
	e.fill(&c.TLS.Key, "BERTH_TLS_KEY")
	e.fill(&c.TLS.CA, "BERTH_TLS_CA")
	e.fill(&c.CRLFile, "BERTH_TLS_CRL")
}
