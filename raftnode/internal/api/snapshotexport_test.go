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

func TestExport_EncodesState(t *testing.T) {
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
			t.Errorf("got %d slots in use after a full read, want 0", len(x))
		}
	})
}

// Neither a stalled reader nor a closed one retains its view.
func TestExport_ReleasesIdleReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := make(exportSlots, 2)
		x <- struct{}{}
		x <- struct{}{}
		idle, gone := x.encode(snapshot.Empty()), x.encode(snapshot.Empty())
		_ = gone.Close()
		if synctest.Wait(); len(x) != 1 {
			t.Errorf("got %d slots in use after a close, want 1", len(x))
		}
		time.Sleep(exportIdleTimeout + time.Second)
		if len(x) != 0 {
			t.Errorf("got %d slots in use after the idle timeout, want 0", len(x))
		}
		if _, err := io.ReadAll(idle); reasonOf(err) != apiv1.ReasonOverloaded {
			t.Errorf("read after the timeout: got %v, want OVERLOADED", err)
		}
	})
}

func TestExport_RefusesTooMany(t *testing.T) {
	s := New(nil, nil)
	for range exportsMax {
		s.exports <- struct{}{}
	}
	if _, err := s.Export(context.Background()); reasonOf(err) != apiv1.ReasonOverloaded || errors.Is(err, errExportIdle) {
		t.Errorf("export past the limit: got %v, want OVERLOADED", err)
	}
}
