package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"
	"os/signal"
	"strings"
	"syscall"
)

type statelessHandler func(db *sql.DB, identity string, r *http.Request) (cart, error)

func serveStateless(p process, read, update statelessHandler) error {
	p.db.SetMaxOpenConns(16) // as many as sqlstate uses
	p.db.SetMaxIdleConns(16)
	mux := http.NewServeMux()
	for pattern, handler := range map[string]statelessHandler{"GET /{key}": read, "POST /{key}": update} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			c, err := handler(p.db, *kind+"/"+r.PathValue("key"), r)
			respond(w, c, err)
		})
	}
	mux.HandleFunc("GET /readyz", func(http.ResponseWriter, *http.Request) {})
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: p.address, Handler: mux}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-stopping.Done():
		return server.Shutdown(context.Background())
	}
}

var questionMarks = strings.NewReplacer("$1", "?", "$2", "?")

// forDriver translates a statement of PostgreSQL, whose parameters must be in order.
func forDriver(statement string) string {
	if *driver == "mysql" {
		return questionMarks.Replace(statement)
	}
	return statement
}

func scanDocument(row *sql.Row) (c cart, err error) {
	var text []byte
	if err := row.Scan(&text); err != nil {
		return c, err
	}
	err = json.Unmarshal(text, &c)
	return c, err
}

func readDocument(db *sql.DB, identity string, _ *http.Request) (cart, error) {
	return scanDocument(db.QueryRow(forDriver("SELECT value FROM documents WHERE identity = $1"), identity))
}

func updateDocument(db *sql.DB, identity string, r *http.Request) (cart, error) {
	tx, err := db.Begin()
	if err != nil {
		return cart{}, err
	}
	defer tx.Rollback()
	statement := "UPDATE documents SET value = $1 WHERE identity = $2"
	c, err := scanDocument(tx.QueryRow(forDriver("SELECT value FROM documents WHERE identity = $1 FOR UPDATE"), identity))
	if errors.Is(err, sql.ErrNoRows) {
		statement = "INSERT INTO documents (value, identity) VALUES ($1, $2)"
	} else if err != nil {
		return c, err
	}
	c.change(r)
	text, _ := json.Marshal(c) // it has only strings and numbers
	if _, err := tx.Exec(forDriver(statement), string(text), identity); err != nil {
		return c, err
	}
	return c, tx.Commit()
}

func readCount(db *sql.DB, identity string, _ *http.Request) (c cart, err error) {
	err = db.QueryRow("SELECT count FROM counts WHERE identity = $1", identity).Scan(&c.Count)
	return c, err
}

// updateCount leaves the items in their column. Only a new key needs a second statement.
func updateCount(db *sql.DB, identity string, r *http.Request) (c cart, err error) {
	err = db.QueryRow("UPDATE counts SET count = count + 1 WHERE identity = $1 RETURNING count", identity).Scan(&c.Count)
	if !errors.Is(err, sql.ErrNoRows) {
		return c, err
	}
	c.change(r)
	items, _ := json.Marshal(c.Items)
	_, err = db.Exec("INSERT INTO counts VALUES ($1, 1, $2)", identity, string(items))
	return c, err
}
