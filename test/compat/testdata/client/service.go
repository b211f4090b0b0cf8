package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"sync"
	"time"
)

// runService is a service for berth agent. It counts the requests for each key in memory, and only its
// hooks load and save that count. A response describes the request, and the hooks so far.
func runService(address, name string) {
	var mu sync.Mutex
	counts, hooks := map[string]int{}, map[string]any{}
	http.HandleFunc("POST /berth/{hook}", func(w http.ResponseWriter, r *http.Request) {
		var body map[string]any
		check(json.NewDecoder(r.Body).Decode(&body))
		activation, file := fmt.Sprint(body["kind"], "/", body["key"], "@", body["epoch"]), fmt.Sprint("count-", body["key"])
		mu.Lock()
		defer mu.Unlock()
		hooks[r.PathValue("hook")] = body
		if url := os.Getenv("BERTH_ALARM_URL"); url != "" && r.PathValue("hook") == "start" {
			go setAlarm(url, maps.Clone(body))
		}
		if r.PathValue("hook") == "alarm" {
			fmt.Fprint(w, `{"next":null}`)
		} else if r.PathValue("hook") == "activate" {
			saved, _ := os.ReadFile(file) // absent for a new key
			counts[activation] = len(saved)
		} else if body["save"] == true {
			check(os.WriteFile(file, make([]byte, counts[activation]), 0o600))
		}
	})
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body := must(io.ReadAll(r.Body))
		activation := r.Header.Get("Berth-Identity") + "@" + r.Header.Get("Berth-Epoch")
		mu.Lock()
		defer mu.Unlock()
		counts[activation]++
		seen := fmt.Sprintf("%s %s%s for %q from %s: %s", r.Method, r.Host, r.RequestURI, r.Header["Berth-Identity"], r.Header["X-Forwarded-For"], body)
		_ = json.NewEncoder(w).Encode(map[string]any{"name": name, "count": counts[activation], "seen": seen, "hooks": hooks})
	})
	check(http.ListenAndServe(address, nil))
}

// setAlarm sets an alarm that is due, for the key of a hook. It may fail if the key has moved.
func setAlarm(url string, hook map[string]any) {
	hook["at"] = time.Now().UnixMilli()
	if resp, err := http.Post(url, "application/json", bytes.NewReader(must(json.Marshal(hook)))); err == nil {
		_ = resp.Body.Close()
	}
}
