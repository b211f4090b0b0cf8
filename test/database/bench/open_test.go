//go:build linux

package bench

import (
	"strconv"
	"syscall"
	"time"

	"github.com/berth/berth/test/database/internal/openloop"
)

// recoveryMax is how long the load continues after an event, unless the service is normal earlier.
const recoveryMax = 35 * time.Second

// openLoop is an open load on a deployment. Its methods are events that happen to the deployment's processes.
type openLoop struct {
	*openloop.Loop
	service *deployment
}

func newOpenLoop(d *deployment, keys int) openLoop {
	service := openloop.Service{Name: d.name, Address: d.anyAddress, Path: "/%s?" + strconv.Itoa(warmKeys.items), StoredCounts: d.storedCounts}
	return openLoop{openloop.New(service, keys), d}
}

// replaceInTurn starts each new process before it stops an old one, and waits until that has exited.
func (l openLoop) replaceInTurn(stepMin time.Duration) {
	for i := range l.service.instances {
		next := time.After(stepMin)
		old := l.service.instances[i].Swap(l.service.start())
		time.Sleep(250 * time.Millisecond) // for the requests that are on their way to it
		l.service.stopGracefully(old)
		l.CloseIdle(old.address)
		<-next
	}
}

// replaceOnSchedule is like replaceInTurn, but does not wait until a process has exited.
func (l openLoop) replaceOnSchedule() {
	const step = 5 * time.Second
	for i := range l.service.instances {
		next := time.After(step)
		old := l.service.instances[i].Swap(l.service.start())
		time.Sleep(time.Second) // for the requests that are in flight to it
		old.Signal(syscall.SIGTERM)
		<-next
		l.CloseIdle(old.address)
	}
}

// crashOne kills and restarts a process. Meanwhile, another gets its requests.
func (l openLoop) crashOne() {
	instances := l.service.instances
	victim := instances[0].Swap(instances[1].Load())
	victim.Kill()
	victim.Restart()
	l.service.awaitServing(victim)
	l.CloseIdle(victim.address)
	instances[0].Store(victim)
}

// stallDatabase makes all statements of the service wait for a second, as a migration does.
func (l openLoop) stallDatabase() {
	d := l.service
	tx, err := d.site.db.Begin()
	d.lab.Must(err)
	defer tx.Rollback()
	_, err = tx.Exec("LOCK TABLE berth_state")
	d.lab.Must(err)
	time.Sleep(time.Second)
}
