//go:build linux

package deploytest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// journal collects lines from a goroutine.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, line)
}

// take waits for at least n lines, and removes and returns all, sorted.
func (j *journal) take(t *testing.T, n int) (lines []string) {
	t.Helper()
	eventually(t, func() error {
		j.mu.Lock()
		defer j.mu.Unlock()
		lines, j.lines = append(lines, j.lines...), nil
		if len(lines) < n {
			return fmt.Errorf("got %q, want %d lines", lines, n)
		}
		return nil
	})
	slices.Sort(lines)
	return lines
}

// watchExits records "CONTAINER STATUS" for each container that exits.
func watchExits(t *testing.T) *journal {
	type state struct {
		Terminated *struct {
			ContainerID string
			ExitCode    int
		}
	}
	type status struct {
		Name             string
		State, LastState state
	}
	watch := kubectl("get pods --watch -o json")
	stream, err := watch.StdoutPipe()
	check(t, err)
	check(t, watch.Start())
	exits := &journal{}
	var reader sync.WaitGroup
	reader.Go(func() {
		seen := map[string]bool{"": true}
		for decoder := json.NewDecoder(stream); ; {
			var pod struct {
				Status struct{ ContainerStatuses []status }
			}
			if err := decoder.Decode(&pod); err != nil {
				exits.add(fmt.Sprint("the watch has ended: ", err))
				return
			}
			for _, c := range pod.Status.ContainerStatuses {
				for _, s := range []state{c.LastState, c.State} {
					if end := s.Terminated; end != nil && !seen[end.ContainerID] {
						seen[end.ContainerID] = true
						exits.add(fmt.Sprint(c.Name, " ", end.ExitCode))
					}
				}
			}
		}
	})
	t.Cleanup(func() {
		_ = watch.Process.Kill()
		reader.Wait()
		_ = watch.Wait()
	})
	return exits
}

// served is the result of a request that has succeeded.
const served = "served"

// getQueue requests a key on a new connection, and returns served or what went wrong.
func getQueue(address string, key int) string {
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(fmt.Sprintf("http://%s/queues/%d", address, key))
	if err != nil {
		return err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK || string(body) != fmt.Sprint("queue/", key) {
		return fmt.Sprintf("key %d: %s: %s: %v", key, resp.Status, body, err)
	}
	return served
}

// oldKeys is the number of keys that the load requests again and again.
const oldKeys = 10

// startLoad sends up to one request a second until the test ends, and records their results. Every
// tenth is for a new key, which needs the servers.
func startLoad(t *testing.T, address string) *journal {
	results := &journal{}
	var sender sync.WaitGroup
	sender.Go(func() {
		for i := 0; sleep(t.Context(), time.Second); i++ {
			key := i % oldKeys
			if key == 0 {
				key = i
			}
			results.add(getQueue(address, key))
		}
	})
	t.Cleanup(sender.Wait)
	return results
}
