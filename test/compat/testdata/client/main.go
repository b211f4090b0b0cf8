// Command client is a user's program. The checks build it with the last release, and with the tree.
// It prints JSON, and exits with status 1 on any error.
//
//	client load SERVERS NAME       see load.go
//	client populate SERVERS ROUND  see populate.go
//	client log DIR                 see records.go
//	client snapshot FILE           see records.go
//	client schema log|snapshot     see records.go
//	client level                   prints the highest feature level
//	client alarm SERVERS           see alarm.go
//	client service ADDRESS NAME    see service.go
//	client recorded SERVERS NAME   see takeover.go
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strings"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const timeout = time.Minute

var ctx = context.Background()

var commands = map[string]func(args []string){
	"load":     func(args []string) { runLoad(open(args[0]), args[1]) },
	"populate": func(args []string) { populate(open(args[0]), args[1]) },
	"log":      func(args []string) { emit(logRecords(args[0])) },
	"snapshot": func(args []string) { emit(snapshotRecords(args[0])) },
	"service":  func(args []string) { runService(args[0], args[1]) },
	"alarm":    func(args []string) { emit(tryAlarm(open(args[0]), "1")) },
	"level":    func([]string) { emit(fsm.FeatureLevel) },
	"schema":   func(args []string) { emit(newRecords(args[0])) },
}

func main() {
	log.SetFlags(0)
	run := commands[os.Args[1]]
	if run == nil {
		log.Fatalf("unknown command %q", os.Args[1])
	}
	run(os.Args[2:])
}

func open(servers string) *lookupclient.Client {
	config := lookupclient.Config{Servers: strings.Split(servers, ","), Timeout: timeout}
	if name := os.Getenv("CERTIFICATE"); name != "" {
		config.TLS.Cert, config.TLS.Key, config.TLS.CA = "certs/"+name+".crt", "certs/"+name+".key", "certs/ca.crt"
	}
	return must(lookupclient.Open(config))
}

func join(c *lookupclient.Client, name string, kinds map[string]lookupclient.Kind) *lookupclient.Member {
	return must(c.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ":1", Kinds: kinds,
		Labels: map[string]string{"zone": "a"}, Capacity: 1_000_000,
	}))
}

func emit(v any) { check(json.NewEncoder(os.Stdout).Encode(v)) }

func check(err error) {
	if err != nil {
		log.SetFlags(log.Lshortfile)
		_ = log.Output(2, err.Error())
		os.Exit(1)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.SetFlags(log.Lshortfile)
		_ = log.Output(2, err.Error())
		os.Exit(1)
	}
	return v
}

// await polls until done reports true.
func await(what string, done func() bool) {
	for deadline := time.Now().Add(timeout); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("timed out waiting for %s", what)
		}
	}
}
