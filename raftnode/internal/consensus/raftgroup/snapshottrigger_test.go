package raftgroup

import (
	"testing"
	"time"
)

func TestSnapshotPolicy_Thresholds(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		size, bytes, entries uint64
		want                 bool
	}{
		{0, 64*mib - 1, 1<<16 - 1, false},
		{0, 64 * mib, 1, true},
		{mib, 1, 1 << 16, true},
		{256 * mib, 255 * mib, 4<<16 - 1, false},
		{256 * mib, 256 * mib, 1, true},
		{256 * mib, 1, 4 << 16, true},
	} {
		if got := (snapshotPolicy{}).due(snapshotState{size: tt.size, logBytes: tt.bytes, logEntries: tt.entries, servers: 1}); got != tt.want {
			t.Errorf("%+v: due = %v, want %v", tt, got, tt.want)
		}
	}
}

// simulateSnapshots runs the policy for an hour. All servers start with the same log, and write a
// snapshot at 16 MiB a second. It returns the number of snapshots of the first server, the seconds
// in which several servers and all servers wrote one, and the largest log.
func simulateSnapshots(servers int, size, bytesPerSecond uint64) (snapshots, several, all int, largest uint64) {
	logs, busy := make([]uint64, servers), make([]uint64, servers)
	for second := range int64(3600) {
		writing := 0
		for i := range servers {
			logs[i] += bytesPerSecond
			largest = max(largest, logs[i])
			if busy[i] == 0 && (snapshotPolicy{}).due(snapshotState{logBytes: logs[i], size: size, rank: i, servers: servers, now: time.Unix(1e9+second, 0)}) {
				logs[i], busy[i] = 0, max(1, size>>24)
				if i == 0 {
					snapshots++
				}
			}
			if busy[i] > 0 {
				busy[i]--
				writing++
			}
		}
		if writing > 1 {
			several++
		}
		if writing == servers {
			all++
		}
	}
	return snapshots, several, all, largest
}

func TestSnapshotPolicy_ServersTakeTurns(t *testing.T) {
	for _, servers := range []int{2, 3, 5} {
		for _, size := range []uint64{1 << 20, 64 << 20, 240 << 20, 1 << 30} {
			if snapshots, several, _, _ := simulateSnapshots(servers, size, 512<<10); snapshots == 0 || several > 0 {
				t.Errorf("%d servers, %d bytes: %d snapshots overlap for %d s, want some that never do", servers, size, snapshots, several)
			}
		}
	}
}

func TestSnapshotPolicy_FastLogIsBounded(t *testing.T) {
	const size, rate = 240 << 20, 8 << 20
	snapshots, _, all, largest := simulateSnapshots(3, size, rate)
	if largest > 2*size+rate {
		t.Errorf("the log reached %d bytes, want at most twice the state's %d", largest, size)
	}
	if writing := snapshots * (size >> 24); all > writing/10 {
		t.Errorf("all servers wrote together for %d of %d s, want at most a tenth", all, writing)
	}
}
