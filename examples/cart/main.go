// Command cart is a shopping cart service whose processes share the carts through berth. Each cart
// is in the memory of exactly one process, and every process accepts requests for every cart. No
// acknowledged change is lost when a process is replaced or killed. File berth.go connects the
// service to berth. The carts are in the service's own tables, as docs/fencing.md describes. A new
// service that can store JSON values should copy examples/shop instead.
//
//	go run .                                                # one process with its own berth server
//	go run . -berth 127.0.0.1:7420 -listen 127.0.0.1:8081   # one of several
//
//	curl -d apples localhost:8080/carts/42    # add an item
//	curl localhost:8080/carts/42              # show the cart
//	curl -X DELETE localhost:8080/carts/42    # empty it
//	curl -N localhost:8080/events/42          # stream its changes
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

var (
	servers  = flag.String("berth", "", "comma-separated addresses of berth servers (default: run a private server in this process)")
	listen   = flag.String("listen", "127.0.0.1:8080", "address for clients and for the other processes")
	name     = flag.String("name", "", "member name, unique among the processes (default: the host name and the port)")
	dataDir  = flag.String("data", "cart-data", "directory for the SQLite database and the private server")
	lifetime = flag.Duration("expire", 0, "empty a cart this long after its last change (default: never)")
	postgres = flag.String("postgres", "", "PostgreSQL connection string (default: use SQLite)")
)

const startTimeout = 30 * time.Second

func main() {
	log.SetFlags(0)
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("cart: unexpected argument %q: see -help", flag.Arg(0))
	}
	if *lifetime < 0 {
		log.Fatalf("cart: invalid -expire %v: must not be negative", *lifetime)
	}
	if err := run(context.Background()); err != nil {
		log.Fatal("cart: ", err)
	}
}

// run serves until the process gets a signal.
func run(ctx context.Context) error {
	cluster, dir := *servers, *dataDir
	if cluster == "" {
		// Epochs of different clusters are not comparable, so this one gets its own database.
		dir = filepath.Join(dir, "private")
		node, err := raftnode.Open(raftnode.Config{
			Name: "private", DataDir: filepath.Join(dir, "berth"), Timing: "local", Development: true,
			RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0",
		})
		if err != nil {
			return fmt.Errorf("start a private server (for several processes, use -berth): %w", err)
		}
		defer node.Close(context.Background())
		cluster = node.GRPCAddr()
	}

	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	db, err := openDatabase(starting, dir)
	if err != nil {
		return fmt.Errorf("open the database: %w", err)
	}
	defer db.Close()
	s := &shop{name: cmp.Or(*name, defaultName()), db: db, lifetime: *lifetime}
	process := &service.Service{
		Listen: *listen,
		Client: lookupclient.Config{Servers: strings.Split(cluster, ",")},
		Member: lookupclient.MemberConfig{Name: placement.MemberID(s.name)},
		Server: &http.Server{ReadTimeout: 5 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 2 * time.Minute},
	}
	s.register(process)
	return process.Run(ctx)
}

func openDatabase(ctx context.Context, dir string) (db *sql.DB, err error) {
	if *postgres != "" {
		db, err = openPostgres(*postgres)
	} else {
		db, err = openSQLite(filepath.Join(dir, "carts.db"))
	}
	if err != nil {
		return nil, err
	}
	if err := createTables(ctx, db); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// defaultName returns a member name that is the same after a restart.
func defaultName() string {
	host, _ := os.Hostname()
	_, port, _ := net.SplitHostPort(*listen) // Run rejects a malformed address
	if port == "0" {
		port = fmt.Sprint("p", os.Getpid())
	}
	return fmt.Sprintf("%.50s-%s", cmp.Or(host, "cart"), port)
}
