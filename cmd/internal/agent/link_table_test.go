//go:build linux

package agent

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork"
)

func TestLink_RouteWithoutState(t *testing.T) {
	runLab(t, func(l *lab) {
		wallets := link.Hello{Kind: "wallet", Table: "wallets", TableID: "9"}
		newAgent := func(name string) *labAgent {
			a := l.newLinkAgent(name, new(sync.Map))
			a.config.Routes = []string{"doc=/docs/{key}", "wallet=/wallets/{key}"}
			return a
		}
		// No other member stores docs, so this service may keep them in memory.
		owner := newAgent("owner")
		owner.startWithState(wallets, noDeadline)
		l.await("the owner to be ready", owner.isReady)

		slow := newAgent("slow")
		slow.startWithState(docState, noDeadline)
		time.Sleep(5 * time.Second)
		slow.openState("slow", wallets, noDeadline)
		l.await("the service with a late State to be ready", slow.isReady)

		sender := newAgent("sender")
		sender.startWithState(docState, noDeadline)
		time.Sleep(15 * time.Second)
		sender.shutDown()
		if err := sender.wait(); !errors.Is(err, keywork.ErrOtherTable) {
			t.Errorf("got %v, want %v", err, keywork.ErrOtherTable)
		}
	})
}
