package rpcinfo

import (
	"fmt"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

func TestTable_CoversEveryRPC(t *testing.T) {
	services, rpcs := apiv1.File_lookupclient_apiv1_berth_proto.Services(), 0
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for k := range methods.Len() {
			m := methods.Get(k)
			name := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
			info, ok := table[name]
			if !ok {
				t.Errorf("%s has no row", name)
			}
			if want := m.Input().Fields().ByName("retry") != nil; info.RequestID != want {
				t.Errorf("%s: got RequestID %t, want %t", name, info.RequestID, want)
			}
			if info.RequestID && !info.Write || (info.Write || info.Direct) && !info.LeaderOnly || info.Hedged && (info.LeaderOnly || m.IsStreamingServer()) {
				t.Errorf("%s has contradictory properties: %+v", name, info)
			}
			rpcs++
		}
	}
	if len(table) != rpcs {
		t.Errorf("got %d rows, want %d", len(table), rpcs)
	}
}
