package api

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

func TestExports_ReadToTheEnd_IsTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := make(exportSlots, 1)
		x <- struct{}{}
		e := snapshot.NewEditor(snapshot.Empty())
		e.SetPosition(7, 1)
		r := x.encode(e.Publish())
		time.Sleep(exportIdleTimeout / 2)
		if v, err := snapshot.Decode(r); err != nil || v.Index != 7 {
			t.Errorf("read %v, %v", v, err)
		}
		synctest.Wait()
		if len(x) != 0 {
			t.Error("his place is taken still")
		}
	})
}

// Neither a stalled reader nor a closed one retains its view.
func TestExports_NotRead_IsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := make(exportSlots, 2)
		x <- struct{}{}
		x <- struct{}{}
		idle, gone := x.encode(snapshot.Empty()), x.encode(snapshot.Empty())
		_ = gone.Close()
		if synctest.Wait(); len(x) != 1 {
			t.Errorf("one went away, and %d places are taken", len(x))
		}
		time.Sleep(exportIdleTimeout + time.Second)
		if len(x) != 0 {
			t.Error("the place of one who does not read is taken still")
		}
		if _, err := io.ReadAll(idle); reasonOf(err) != apiv1.ReasonOverloaded {
			t.Errorf("one who comes back is told %v", err)
		}
	})
}

func TestServer_Export_TooMany_IsRefused(t *testing.T) {
	s := New(nil, nil)
	for range exportsMax {
		s.exports <- struct{}{}
	}
	if _, err := s.Export(context.Background()); reasonOf(err) != apiv1.ReasonOverloaded || errors.Is(err, errExportIdle) {
		t.Errorf("one too many is told %v", err)
	}
}
