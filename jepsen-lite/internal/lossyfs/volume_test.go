package lossyfs

import (
	"bytes"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// disk wraps a volume with test helpers.
type disk struct {
	*volume
	t *testing.T
}

func newDisk(t *testing.T, f Faults) *disk {
	d := &disk{newVolume(), t}
	d.setFaults(f)
	return d
}

func (d *disk) ok(e syscall.Errno) {
	d.t.Helper()
	if e != 0 {
		d.t.Fatal(e)
	}
}

func (d *disk) make(dir *file, name string, mode uint32) *file {
	d.t.Helper()
	f, e := d.create(dir, name, mode)
	d.ok(e)
	return f
}

// contents lists the files under dir as path=contents.
func (d *disk) contents(dir *file, path string) (out []string) {
	for _, e := range d.list(dir) {
		if e.file.isDir() {
			out = append(append(out, path+e.name+"/"), d.contents(e.file, path+e.name+"/")...)
			continue
		}
		out = append(out, path+e.name+"="+string(bytes.TrimRight(e.file.live, "\x00")))
	}
	return out
}

func (d *disk) want(when string, want ...string) {
	d.t.Helper()
	if got := d.contents(d.root, ""); !slices.Equal(got, want) {
		d.t.Errorf("%s: %q, want %q", when, got, want)
	}
}

func (d *disk) lose(l PowerLoss) {
	d.t.Helper()
	if open := d.losePower(l); open != 0 {
		d.t.Fatalf("%d files are open, want 0", open)
	}
}

// A sync that is in progress when the power is cut neither saves its data nor reports success.
func TestVolume_PowerCutDuringSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t, Faults{SyncDelay: 20 * time.Millisecond})
		a := d.make(d.root, "a", syscall.S_IFREG)
		d.ok(d.sync(a))
		d.ok(d.write(a, []byte("never synced"), 0))
		time.AfterFunc(10*time.Millisecond, d.cutPower)
		if e := d.sync(a); e != syscall.EIO {
			t.Errorf("sync during the power cut = %v, want EIO", e)
		}
		d.lose(PowerLoss{})
		d.want("after", "a=")
		d.ok(d.sync(d.at("a"))) // the power is on again
	})
}

func TestVolume_PowerLossKeepsSyncedData(t *testing.T) {
	d := newDisk(t, Faults{})
	a := d.make(d.root, "a", syscall.S_IFREG)
	d.ok(d.write(a, []byte("synced"), 0))
	d.ok(d.sync(a))
	d.ok(d.write(a, []byte("forgot and longer"), 0))
	b := d.make(d.root, "b", syscall.S_IFREG)
	d.ok(d.write(b, []byte("never synced"), 0))
	d.want("before", "a=forgot and longer", "b=never synced")
	d.lose(PowerLoss{})
	d.want("after", "a=synced")
	if s := d.currentStats(); s.PowerLosses != 1 || s.LostSectors != 1 || s.LostChanges != 1 || s.Bytes != 6 {
		t.Errorf("stats = %+v, want 1 power loss, 1 lost sector, 1 lost change and 6 bytes", s)
	}
	d.ok(d.resize(d.at("a"), 2))
	d.lose(PowerLoss{})
	d.want("cut short and not synced", "a=synced")
}

func (d *disk) at(name string) *file {
	d.t.Helper()
	f, e := d.lookup(d.root, name)
	d.ok(e)
	return f
}

// A file whose directory was not synced survives in ordered mode, but not in strict mode.
func TestVolume_UnsyncedDirectory(t *testing.T) {
	for strict, want := range map[bool][]string{false: {"dir/", "dir/new=1"}, true: nil} {
		d := newDisk(t, Faults{StrictDirectories: strict})
		dir := d.make(d.root, "dir", syscall.S_IFDIR)
		tmp := d.make(dir, "tmp", syscall.S_IFREG)
		d.ok(d.write(tmp, []byte("1"), 0))
		d.ok(d.sync(tmp))
		d.ok(d.rename(dir, "tmp", dir, "new"))
		d.ok(d.sync(tmp))
		d.lose(PowerLoss{})
		d.want(fmt.Sprint("strict ", strict), want...)
	}
	d := newDisk(t, Faults{StrictDirectories: true})
	dir := d.make(d.root, "dir", syscall.S_IFDIR)
	f := d.make(dir, "f", syscall.S_IFREG)
	d.ok(d.sync(f))
	d.ok(d.sync(dir))
	d.ok(d.sync(d.root))
	d.ok(d.rename(dir, "f", d.root, "g"))
	d.ok(d.sync(d.root))
	d.lose(PowerLoss{})
	d.want("moved, and one of two directories synced", "dir/", "dir/f=", "g=")
}

// A removed entry reappears if the removal was not synced.
func TestVolume_UnsyncedRemoval(t *testing.T) {
	d := newDisk(t, Faults{})
	f := d.make(d.root, "f", syscall.S_IFREG)
	d.ok(d.write(f, []byte("x"), 0))
	d.ok(d.sync(f))
	d.ok(d.remove(d.root, "f"))
	d.want("removed")
	d.lose(PowerLoss{})
	d.want("after", "f=x")
	d.ok(d.remove(d.root, "f"))
	d.ok(d.sync(d.root))
	d.lose(PowerLoss{})
	d.want("removed and synced")
}

// torn returns what a power loss leaves of 64 sectors, half of which were synced.
func torn(t *testing.T, l PowerLoss) []byte {
	d := newDisk(t, Faults{})
	f := d.make(d.root, "f", syscall.S_IFREG)
	d.ok(d.write(f, bytes.Repeat([]byte{1}, 32*sectorSize), 0))
	d.ok(d.sync(f))
	d.ok(d.write(f, bytes.Repeat([]byte{2}, 48*sectorSize), 16*sectorSize))
	d.lose(l)
	return d.at("f").live
}

func TestVolume_PowerLossKeepsRandomSectors(t *testing.T) {
	different := 0
	for seed := range uint64(20) {
		got := torn(t, PowerLoss{KeepPercent: 50, Seed: seed})
		if !bytes.Equal(got, torn(t, PowerLoss{KeepPercent: 50, Seed: seed})) {
			t.Errorf("seed %d gave two results, want one", seed)
		}
		if !bytes.Equal(got, torn(t, PowerLoss{KeepPercent: 50, Seed: seed + 1})) {
			different++
		}
		for s := 0; s < len(got)/sectorSize; s++ {
			if part := got[s*sectorSize : (s+1)*sectorSize]; !bytes.Equal(part, bytes.Repeat(part[:1], sectorSize)) || part[0] != 1 && s < 16 || part[0] == 0 && s < 32 {
				t.Fatalf("seed %d: sector %d starts with %d, want a whole old or new sector", seed, s, part[0])
			}
		}
	}
	if different < 15 {
		t.Errorf("%d of 20 pairs of seeds differ, want at least 15", different)
	}
	if got := torn(t, PowerLoss{KeepPercent: 100}); len(got) != 64*sectorSize || got[63*sectorSize] != 2 {
		t.Error("KeepPercent 100 lost data, want all kept")
	}
	if got := torn(t, PowerLoss{}); len(got) != 32*sectorSize || got[31*sectorSize] != 1 {
		t.Error("KeepPercent 0 did not leave exactly the synced data")
	}
}

// The surviving directory changes are a prefix, and a rename is atomic.
func TestVolume_PowerLossKeepsPrefix(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(40) {
		d := newDisk(t, Faults{})
		d.make(d.root, "a", syscall.S_IFREG)
		d.ok(d.rename(d.root, "a", d.root, "b"))
		d.make(d.root, "c", syscall.S_IFREG)
		d.lose(PowerLoss{KeepPercent: 1, Seed: seed})
		seen[fmt.Sprint(d.contents(d.root, ""))] = true
	}
	for _, want := range []string{"[]", "[a=]", "[b=]", "[b= c=]"} {
		if !seen[want] {
			t.Errorf("no seed left %s", want)
		}
		delete(seen, want)
	}
	if len(seen) > 0 {
		t.Errorf("unexpected states: %v", seen)
	}
}

// After a failed sync the next sync succeeds, but the data of the first is lost.
func TestVolume_FailedSyncLosesData(t *testing.T) {
	d := newDisk(t, Faults{})
	f := d.make(d.root, "f", syscall.S_IFREG)
	d.ok(d.sync(f))
	d.ok(d.write(f, []byte("x"), 0))
	d.setFaults(Faults{Sync: syscall.EIO})
	if e := d.sync(f); e != syscall.EIO {
		t.Errorf("sync = %v, want EIO", e)
	}
	d.setFaults(Faults{})
	d.ok(d.sync(f))
	d.want("before", "f=x")
	d.lose(PowerLoss{})
	d.want("after", "f=")
}

func TestVolume_FaultsByFileName(t *testing.T) {
	d := newDisk(t, Faults{Read: syscall.EIO, Write: syscall.ENOSPC, Sync: syscall.EIO, Files: "*.db"})
	f, g := d.make(d.root, "log.db", syscall.S_IFREG), d.make(d.root, "LOCK", syscall.S_IFREG)
	if e := d.write(f, []byte("x"), 0); e != syscall.ENOSPC {
		t.Errorf("write = %v, want ENOSPC", e)
	}
	if _, e := d.read(f, make([]byte, 1), 0); e != syscall.EIO {
		t.Errorf("read = %v, want EIO", e)
	}
	if e := d.sync(f); e != syscall.EIO {
		t.Errorf("sync = %v, want EIO", e)
	}
	d.ok(d.write(g, []byte("x"), 0))
	if _, e := d.read(g, make([]byte, 1), 0); e != 0 {
		t.Errorf("read of another file = %v, want success", e)
	}
	d.ok(d.sync(g))
	if s := d.currentStats(); s.Errors != 3 || s.Reads != 2 || s.Writes != 2 || s.Syncs != 2 {
		t.Errorf("stats = %+v, want 3 errors, and 2 reads, writes and syncs", s)
	}
}

func TestVolume_Capacity(t *testing.T) {
	d := newDisk(t, Faults{Capacity: 1000})
	f := d.make(d.root, "f", syscall.S_IFREG)
	d.ok(d.write(f, make([]byte, 900), 0))
	d.ok(d.write(f, make([]byte, 900), 100))
	for what, e := range map[string]syscall.Errno{
		"write":   d.write(f, []byte{1}, 1000),
		"resize":  d.resize(f, 1001),
		"another": d.write(d.make(d.root, "g", syscall.S_IFREG), []byte{1}, 0),
	} {
		if e != syscall.ENOSPC {
			t.Errorf("%s = %v, want ENOSPC", what, e)
		}
	}
	d.ok(d.remove(d.root, "f"))
	d.ok(d.write(d.at("g"), make([]byte, 1000), 0))
}

func TestVolume_PowerLossRejectsOpenFiles(t *testing.T) {
	d := newDisk(t, Faults{})
	d.make(d.root, "f", syscall.S_IFREG)
	d.addOpenFiles(1)
	if open := d.losePower(PowerLoss{}); open != 1 {
		t.Errorf("losePower = %d open files, want 1", open)
	}
	d.want("meanwhile", "f=")
	d.addOpenFiles(-1)
	d.lose(PowerLoss{})
	d.want("after")
}

// A file that is truncated and then extended has zeros in the new part, even after a power loss.
func TestFile_ExtendAfterTruncate(t *testing.T) {
	f := &file{unsynced: map[int64]struct{}{}}
	f.resize(3 * sectorSize)
	f.write(bytes.Repeat([]byte{1}, 3*sectorSize), 0)
	f.sync()
	f.resize(0)
	f.resize(2 * sectorSize)
	f.sync()
	f.losePower(0, nil)
	if !bytes.Equal(f.live, make([]byte, 2*sectorSize)) {
		t.Errorf("the file starts with %v, want zeros", f.live[:4])
	}
}
