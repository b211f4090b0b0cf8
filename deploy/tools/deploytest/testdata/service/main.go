// Command service is the service behind the tests' agents. It responds with a request's identity.
// Without arguments it only waits for SIGTERM, as the first process of a pod does.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if os.Getenv("NOTIFY_SOCKET") != "" {
		log.Fatal("the service has inherited NOTIFY_SOCKET")
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if len(os.Args) > 1 {
		http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("Berth-Identity")) })
		go func() { log.Fatal(http.ListenAndServe("127.0.0.1:3000", nil)) }()
	}
	<-stop
	log.Print("the service got SIGTERM")
}
