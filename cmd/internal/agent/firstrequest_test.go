//go:build linux

package agent

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/firstrequest"
)

func TestFirstRequest_BehavesLikeLaterOnes(t *testing.T) {
	// The longer load outlasts the delay after which the agent reads the body itself.
	for _, loadTime := range []time.Duration{0, 150 * time.Millisecond} {
		t.Run(fmt.Sprint("load=", loadTime), func(t *testing.T) {
			runLab(t, func(l *lab) {
				var app firstrequest.App
				a := l.newAgent("a1")
				a.serve = app.ServeHTTP
				a.handle = func(_ context.Context, what, _ string) int {
					if what == "activate" {
						time.Sleep(loadTime)
					}
					return http.StatusOK
				}
				a.start()

				var running sync.WaitGroup
				for key, exchange := range firstrequest.Names(false) {
					running.Go(func() {
						url := fmt.Sprint("http://", a.config.Listen, "/docs/", key)
						first := app.Send(l.dialFrom("user"), false, url, exchange)
						if later := app.Send(l.dialFrom("user"), false, url, exchange); first != later {
							l.Errorf("%s\nthe first request's %s\nthe second's %s", exchange, first, later)
						}
					})
				}
				running.Wait()
			})
		})
	}
}
