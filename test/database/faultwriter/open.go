package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/lib/pq"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// store is a State with access to its pool.
type store struct {
	*lookupclient.State[int]         // see useFunctions
	db                       *sql.DB // the pool, as a health check takes it
	take                     func() (release func(), err error)
}

// useFunctions makes Claim and Write call the State's Store.
func (s *store) useFunctions() {
	inner := s.Store
	s.Claim = inner.Claim
	s.Write = func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v int) error {
		_, err := inner.Write(ctx, id, epoch, v)
		return err
	}
}

// fill leaves connections in the pool that have just been used, as a busy service has.
func (s *store) fill() {
	for range busyConnections {
		if release, err := s.take(); err == nil {
			defer release()
		}
	}
}

// open returns a store on the pool that the flags describe.
func open(ctx context.Context, n *network) (*store, error) {
	var options sqlstate.Options
	if err := json.Unmarshal([]byte(*optionsJSON), &options); err != nil {
		return nil, err
	}
	if *driver == "pgxpool" || *driver == "wrapper" {
		return openPgxPool(ctx, n, options)
	}
	db, err := openDB(n)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(*limit)
	s := &store{db: db, take: func() (func(), error) {
		conn, err := db.Conn(ctx)
		return func() { _ = conn.Close() }, err
	}}
	s.State, err = sqlstate.OpenWith[int](ctx, db, options)
	return s, err
}

func openPgxPool(ctx context.Context, n *network, options sqlstate.Options) (*store, error) {
	config, err := pgxConfig(n)
	if err != nil {
		return nil, err
	}
	config.MaxConns = int32(*limit)
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	s := &store{db: stdlib.OpenDBFromPool(pool), take: func() (func(), error) {
		conn, err := pool.Acquire(ctx)
		return conn.Release, err
	}}
	if *driver == "wrapper" {
		s.State, err = sqlstate.OpenPgxWith[int](ctx, struct{ *pgxpool.Pool }{pool}, options)
	} else {
		s.State, err = sqlstate.OpenPgxWith[int](ctx, pool, options)
	}
	return s, err
}

func openDB(n *network) (*sql.DB, error) {
	switch *driver {
	case "pgx", "pgxpool", "wrapper":
		config, err := pgxConfig(n)
		if err != nil {
			return nil, err
		}
		return stdlib.OpenDB(*config.ConnConfig), nil
	case "pq":
		connector, err := pq.NewConnector(postgresSource())
		if err != nil {
			return nil, err
		}
		connector.Dialer(n)
		return sql.OpenDB(connector), nil
	case "mysql":
		mysql.RegisterDialContext("tcp", func(ctx context.Context, address string) (net.Conn, error) {
			return n.DialContext(ctx, "tcp", address)
		})
		return sql.Open("mysql", fmt.Sprintf("root@tcp(%s)/%s?timeout=%ds", firstHost, *schema, *connectTimeout))
	}
	return nil, fmt.Errorf("unknown driver %q", *driver)
}

func pgxConfig(n *network) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(postgresSource())
	if err != nil {
		return nil, err
	}
	config.ConnConfig.DialFunc = n.DialContext
	return config, nil
}

func postgresSource() string {
	hosts, timeout := firstHost, *connectTimeout
	if *networkFault == "first-host" {
		hosts += "," + secondHost
		if timeout == 0 { // a driver needs a timeout to try the second host
			timeout = int(writeTimeout.Seconds())
		}
	}
	const format = "host=%s connect_timeout=%d search_path=%s application_name=%[3]s user=fence dbname=postgres sslmode=disable"
	return fmt.Sprintf(format, hosts, timeout, *schema)
}
