package service_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
)

// A service counts the visits to each page. All requests for one page run on its owner, one at a time.
func Example() {
	s := service.Service{Listen: "127.0.0.1:0"}
	s.Client.Servers = strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	s.Host("page", lookupclient.Kind{
		Serial: true,
		Activate: func(_ context.Context, a *lookupclient.Activation) error {
			a.Value = new(int) // package sqlstate keeps such state in a database
			return nil
		},
	})
	s.Handle("GET /pages/{key}", "page", func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		visits := a.Value.(*int)
		*visits++
		fmt.Fprintln(w, a.Identity, *visits)
	})

	// A client visits two pages once the service has joined, and then stops it.
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	s.Handler = func(routes *http.ServeMux) http.Handler {
		go func() {
			defer stop()
			for _, page := range []string{"home", "home", "about"} {
				printPage("http://" + s.Router().Member.Address() + "/pages/" + page)
			}
		}()
		return routes // or middleware around them
	}

	if err := s.Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// page/home 1
	// page/home 2
	// page/about 1
}

func printPage(url string) {
	resp, err := http.Get(url)
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(os.Stdout, resp.Body); err != nil {
		log.Fatal(err)
	}
}
