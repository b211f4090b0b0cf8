package proctree

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestServers(t *testing.T) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		l, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		if got := Servers(l.Addr()); !slices.Equal(got, []int{os.Getpid()}) {
			t.Errorf("%s: got %v, want this process", network, got)
		}
		socket, err := l.(interface{ File() (*os.File, error) }).File()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = socket.Close() })
		var workers []int
		for range 2 {
			worker := exec.CommandContext(t.Context(), "sleep", "600")
			worker.ExtraFiles = []*os.File{socket}
			if err := worker.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = worker.Wait() })
			workers = append(workers, worker.Process.Pid)
			got := Servers(l.Addr())
			slices.Sort(got)
			slices.Sort(workers)
			if !slices.Equal(got, workers) {
				t.Errorf("%s: got %v, want the workers %v", network, got, workers)
			}
		}
	}
}

// startHolder starts a child that has the given sockets open, and returns its pid.
func startHolder(t *testing.T, sockets ...*os.File) int {
	t.Helper()
	holder := exec.CommandContext(t.Context(), "sleep", "600")
	holder.ExtraFiles = sockets
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = holder.Wait() })
	return holder.Process.Pid
}

func newSocket(t *testing.T) (socket *os.File, inode uint32) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	var stat syscall.Stat_t
	if err := errors.Join(err, syscall.Fstat(fd, &stat)); err != nil {
		t.Fatal(err)
	}
	socket = os.NewFile(uintptr(fd), "socket")
	t.Cleanup(func() { _ = socket.Close() })
	return socket, uint32(stat.Ino)
}

func TestWorkerSearch_CountsEachConnectionOnce(t *testing.T) {
	first, firstInode := newSocket(t)
	second, secondInode := newSocket(t)
	startHolder(t, first)
	if NewWorkerSearch().MayFindSeveral() {
		t.Error("one process may be several workers")
	}
	startHolder(t, first)
	startHolder(t, second)
	search := NewWorkerSearch()
	for i, inode := range []uint32{firstInode, secondInode} {
		search.Add([]uint32{inode})
		if got := search.Workers(); len(got) != i+1 {
			t.Errorf("got the workers %v, want %d", got, i+1)
		}
	}
}

func TestExposedListener(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.1:0": false, "0.0.0.0:0": true, ":0": true} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		got := ExposedListener(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: l.Addr().(*net.TCPAddr).Port})
		_ = l.Close()
		if (got != "") != want {
			t.Errorf("%s: got %q, want an address: %t", address, got, want)
		}
	}
}
