package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

const (
	listenDefault = "127.0.0.1:8080"
	cacheDefault  = 100_000
	joinTimeout   = 30 * time.Second
	stopTimeout   = 30 * time.Second
)

// Run listens, joins the cluster, and serves until ctx is done or the process gets SIGINT or SIGTERM.
// It then releases the identities while it still forwards requests, ends relayed streams, stops the
// server, and returns nil. A second signal ends the process.
//
// Joining may take 30s, and stopping 30s more than Member.Linger. Run returns an error after those
// times, if the server fails, or if the member stops by itself. For invalid settings, the error is
// [lookupclient.ErrInvalid]. Like [http.ServeMux], Run panics if a pattern is malformed.
func (s *Service) Run(ctx context.Context) error {
	if s.started.Swap(true) {
		return fmt.Errorf("%w: a Service can run only once", lookupclient.ErrInvalid)
	}
	if err := s.validate(); err != nil {
		return fmt.Errorf("%w: %w", lookupclient.ErrInvalid, err)
	}
	ctx, stopSignals := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stopSignals()
	context.AfterFunc(ctx, stopSignals)

	listener, err := net.Listen("tcp", cmp.Or(s.Listen, listenDefault))
	if err != nil {
		return err
	}
	defer listener.Close()
	config := s.clientConfig()
	client, err := lookupclient.Open(config)
	if err != nil {
		return err
	}
	defer client.Close()
	member := s.Member
	member.Address = cmp.Or(member.Address, listener.Addr().String())
	member.Name = cmp.Or(member.Name, defaultName(member.Address))
	if err := s.join(ctx, client, member); err != nil {
		return err
	}
	router := s.Router()
	defer router.Member.Close()

	server := cmp.Or(s.Server, &http.Server{ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute})
	server.Handler = s.handler()
	config.Logger.Info("serving", "member", string(member.Name), "url", router.Scheme+"://"+router.Member.Address())
	return s.serve(ctx, server, s.Trust.Listener(listener))
}

func (s *Service) clientConfig() lookupclient.Config {
	c := s.Client
	if servers := os.Getenv("BERTH_SERVER"); len(c.Servers) == 0 && servers != "" {
		c.Servers = strings.Split(servers, ",")
	}
	c.Cache = cmp.Or(c.Cache, cacheDefault)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

// join starts the member, and sets the router.
func (s *Service) join(ctx context.Context, client *lookupclient.Client, config lookupclient.MemberConfig) (err error) {
	router := httproute.Router{Client: client, Scheme: "https"}
	switch {
	case s.Trust != nil:
		router.Transport = s.Trust.Transport()
	case s.Server != nil && s.Server.TLSConfig != nil:
		router.Transport = httproute.NewTransport(s.Server.TLSConfig)
	default:
		router.Scheme = "http"
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	// A canceled Join waits for the callbacks, so they then get a router without a member.
	s.router.Store(new(router))
	s.joining.Add(1)
	context.AfterFunc(ctx, s.joining.Done)
	router.Member, err = client.Join(ctx, config)
	s.router.Store(&router)
	return err
}

func (s *Service) serve(ctx context.Context, server *http.Server, listener net.Listener) (err error) {
	defer server.Close()
	failed := make(chan error, 1)
	go func() {
		if server.TLSConfig != nil {
			failed <- server.ServeTLS(listener, "", "")
		} else {
			failed <- server.Serve(listener)
		}
	}()
	member := s.Router().Member
	select {
	case <-ctx.Done():
	case err = <-failed:
	case <-member.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Member.Linger+stopTimeout)
	defer cancel()
	return errors.Join(err, leave(ctx, member), s.Router().Shutdown(ctx), server.Shutdown(ctx))
}

// leave makes the member leave, or returns why it has stopped.
func leave(ctx context.Context, member *lookupclient.Member) error {
	select {
	case <-member.Done():
		return member.Err()
	default:
		return member.Leave(ctx)
	}
}

var notInName = regexp.MustCompile("[^A-Za-z0-9.]+")

// defaultName returns a member name that differs between processes, and is the same after a restart.
func defaultName(address string) placement.MemberID {
	host, port, _ := net.SplitHostPort(address) // Join rejects a malformed address
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _ = os.Hostname()
	}
	exact := host + "-" + port
	name := strings.TrimLeft(notInName.ReplaceAllString(exact, "-"), ".-")
	if name != exact || len(name) > placement.MemberIDBytesMax {
		name = fmt.Sprintf("%.55s-%08x", name, crc32.ChecksumIEEE([]byte(exact)))
	}
	return placement.MemberID(name)
}
