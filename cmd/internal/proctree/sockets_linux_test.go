package proctree

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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
