// Carts is one process of the application that `make bench-app` measures:
//
//	carts [FLAG]... VARIANT ADDRESS DATABASE [SERVER]...
//
// Each variant serves POST and GET at /KEY?ITEMS, and responds with the cart's count, unless its comment
// says otherwise. The program also builds against the last release.
package main

import (
	"database/sql"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
)

var (
	kind     = flag.String("kind", "cart", "kind of the identities")
	driver   = flag.String("driver", "pgx", "driver of the database: pgx or mysql")
	runDir   = flag.String("run-dir", "", "run directory of the member")
	admin    = flag.String("admin", "", "address of a member's /readyz")
	delay    = flag.Duration("delay", time.Second, "a member's ShutdownDelay, which has no default on loopback")
	linger   = flag.Duration("linger", 0, "a member's Linger")
	peer     = flag.String("peer", "", "a member's PeerListen, which then uses its TLS files")
	tlsCert  = flag.String("tls-cert", "", "a member's certificate")
	tlsKey   = flag.String("tls-key", "", "a member's key")
	tlsCA    = flag.String("tls-ca", "", "the CA of the cluster")
	profiles = flag.String("profiles", "", "directory for a CPU profile, which a graceful stop completes")
)

// process is what a variant gets from the command line.
type process struct {
	address string
	servers []string
	db      *sql.DB
}

var variants = map[string]func(process) error{
	"row-lock":      func(p process) error { return serveStateless(p, readDocument, updateDocument) },
	"one-statement": func(p process) error { return serveStateless(p, readCount, updateCount) },
	"update":        serveUpdate,
	"batch":         serveBatch,
	"change":        func(p process) error { return serveChange(p, false) },
	"get-change":    func(p process) error { return serveChange(p, true) },
	"once":          serveOnce,
	"hints":         serveWithHints,
	"memory":        serveFromMemory,
}

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	serve := variants[flag.Arg(0)]
	if serve == nil || flag.NArg() < 3 {
		return fmt.Errorf("invalid arguments %q: must be a variant, an address and a database", flag.Args())
	}
	db, err := sql.Open(*driver, flag.Arg(2))
	if err != nil {
		return err
	}
	if *profiles != "" {
		file, err := os.Create(filepath.Join(*profiles, fmt.Sprint(*kind, "-", os.Getpid())))
		if err != nil {
			return err
		}
		defer file.Close()
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	return serve(process{address: flag.Arg(1), servers: flag.Args()[3:], db: db})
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
