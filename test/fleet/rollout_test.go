package fleet

import (
	"slices"
	"testing"

	"github.com/berth/berth/lookupclient"
)

func TestRollout_StartOneStopOne(t *testing.T) {
	run(t, setup{settings: lookupclient.KindUpdate{Strategy: "least-loaded"}}, func(f *fleet) {
		f.joinNew(*members)
		f.add(cart, 50**members)
		f.request()
		for _, name := range f.live {
			f.joinNew(1)
			f.stop(name)
			f.request()
		}
		f.atMost("restarts", f.restarts(), 1.05)
		f.atMost("most shares", slices.Max(f.shares(ofKind(cart))), 1.1)
	})
}
