// Command measure prints how long an operation takes by its own clock. The test compares that with
// real time.
package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"time"
)

// operations take 200ms each.
var operations = map[string]func(){
	"sleep": func() { time.Sleep(200 * time.Millisecond) },
	"ticks": func() {
		t := time.NewTicker(20 * time.Millisecond)
		defer t.Stop()
		for range 10 {
			<-t.C
		}
	},
	"context": func() {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		<-ctx.Done()
	},
	"deadline": func() {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			panic(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		_, _ = c.Read(make([]byte, 1))
		_ = c.Close()
		_ = l.Close()
	},
}

// loaded is read before the skew from the environment takes effect.
var loaded = time.Now()

func main() {
	for r := bufio.NewScanner(os.Stdin); r.Scan(); {
		begin := time.Now()
		if r.Text() == "life" {
			begin = loaded
		}
		fmt.Println("begun")
		if f := operations[r.Text()]; f != nil {
			f()
		}
		fmt.Println(time.Since(begin).Nanoseconds(), time.Now().UnixNano())
	}
}
