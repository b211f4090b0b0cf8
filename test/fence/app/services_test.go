package app

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"syscall"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/internal/slowdisk"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
)

var (
	role     = flag.String("role", "", "run one process of this service, instead of the benchmark")
	profiles = flag.String("profiles", "", "absolute directory for the CPU profiles of berth's services")
)

// The services. Each serves POST and GET at /KEY?ITEMS, and responds with the cart's count.
const (
	rowLock      = "row-lock"      // SELECT FOR UPDATE and UPDATE, in a transaction
	oneStatement = "one-statement" // a single statement, without application code in between
	berthUpdate  = "update"
	berthBatch   = "batch"
)

const statelessSchema = `
	CREATE TABLE documents (identity text COLLATE "C" PRIMARY KEY, value text);
	CREATE TABLE counts (identity text COLLATE "C" PRIMARY KEY, count bigint, items text)`

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	switch *role {
	case "":
		m.Run()
	case slowdisk.Role:
		err = slowdisk.Serve(int32(syscall.Stdin))
	default:
		err = serve(flag.Arg(0), flag.Arg(1), flag.Args()[2:])
	}
	if err != nil {
		log.Fatal(err)
	}
}

func serve(address, database string, servers []string) error {
	db, err := sql.Open("pgx", database)
	if err != nil {
		return err
	}
	switch *role {
	case rowLock:
		return serveStateless(db, address, readDocument, updateDocument)
	case oneStatement:
		return serveStateless(db, address, readCount, updateCount)
	}
	if *profiles != "" {
		file, err := os.Create(filepath.Join(*profiles, fmt.Sprint(*role, "-", os.Getpid())))
		if err != nil {
			return err
		}
		defer file.Close()
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	return serveBerth(db, address, servers)
}

type item struct {
	SKU, Name       string
	Quantity, Cents int
}

type cart struct {
	Count int
	Items []item
}

// change counts a write, and fills a new cart.
func (c *cart) change(r *http.Request) {
	c.Count++
	items, _ := strconv.Atoi(r.URL.RawQuery)
	for i := len(c.Items); i < items; i++ {
		c.Items = append(c.Items, item{fmt.Sprint("sku-", i*7919), "a thing in the cart", 1, i})
	}
}

func respond(w http.ResponseWriter, c cart, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprintln(w, c.Count)
}

func serveBerth(db *sql.DB, address string, servers []string) error {
	carts, err := sqlstate.Open[cart](context.Background(), db)
	if err != nil {
		return err
	}
	write := carts.Update
	if *role == berthBatch {
		write = carts.Batch
	}
	s := service.Service{Listen: address}
	s.Client.Servers = servers
	s.Host(*role, carts.Kind(lookupclient.Kind{}))
	s.Handle("POST /{key}", *role, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		c, err := write(r.Context(), a, func(c *cart) error { c.change(r); return nil })
		respond(w, c, err)
	})
	s.Handle("GET /{key}", *role, func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		c, err := carts.Get(a)
		respond(w, c, err)
	})
	return s.Run(context.Background())
}

type statelessHandler func(db *sql.DB, identity string, r *http.Request) (cart, error)

func serveStateless(db *sql.DB, address string, read, update statelessHandler) error {
	db.SetMaxOpenConns(16) // as many as sqlstate uses
	db.SetMaxIdleConns(16)
	mux := http.NewServeMux()
	for pattern, handler := range map[string]statelessHandler{"GET /{key}": read, "POST /{key}": update} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			c, err := handler(db, *role+"/"+r.PathValue("key"), r)
			respond(w, c, err)
		})
	}
	return http.ListenAndServe(address, mux)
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
	return scanDocument(db.QueryRow("SELECT value FROM documents WHERE identity = $1", identity))
}

func updateDocument(db *sql.DB, identity string, r *http.Request) (cart, error) {
	tx, err := db.Begin()
	if err != nil {
		return cart{}, err
	}
	defer tx.Rollback()
	statement := "UPDATE documents SET value = $2 WHERE identity = $1"
	c, err := scanDocument(tx.QueryRow("SELECT value FROM documents WHERE identity = $1 FOR UPDATE", identity))
	if errors.Is(err, sql.ErrNoRows) {
		statement = "INSERT INTO documents VALUES ($1, $2)"
	} else if err != nil {
		return c, err
	}
	c.change(r)
	text, _ := json.Marshal(c) // it has only strings and numbers
	if _, err := tx.Exec(statement, identity, string(text)); err != nil {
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
