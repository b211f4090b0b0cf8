package faultapp

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// key belongs to one attempt. So a loss has one cause, and the rows of earlier runs, whose epochs
// would reject this cluster's, are never used.
type key struct {
	name    string
	prefix  string // starts each of its values
	headers []header
	watch   *holdproxy.Watch
	writes  atomic.Int32
	written atomic.Bool // a write was acknowledged

	mu       sync.Mutex
	requests []appcheck.Request
	failed   []history.Request
}

const (
	keyLetters    = 12
	prefixLetters = 8
	// prepareBytesMax limits the output of --prepare.
	prepareBytesMax = 64 << 10
)

// keyPattern matches the keys that need no escaping in a path, a query, a header or JSON.
var keyPattern = regexp.MustCompile(`^[\w.:@~-]+$`)

const keyBytesMax = 200

func letters(n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = 'a' + byte(rand.IntN(26))
	}
	return string(b)
}

// value returns the word that a write adds to a set. No word contains another.
func (k *key) value(write int) string { return fmt.Sprintf("%s%04d", k.prefix, write) }

// writesIn returns the numbers of the writes whose values a response shows.
func (k *key) writesIn(body string) (seen []int) {
	for write := 1; write <= int(k.writes.Load()); write++ {
		if strings.Contains(body, k.value(write)) {
			seen = append(seen, write)
		}
	}
	return seen
}

// repeatsIn returns the numbers of the writes whose values a response shows more than once.
func (k *key) repeatsIn(body string) []int {
	return slices.DeleteFunc(k.writesIn(body), func(write int) bool { return strings.Count(body, k.value(write)) == 1 })
}

// failures returns the requests whose responses were not usable.
func (k *key) failures() []history.Request {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.failed)
}

// isShort reports whether the key's name, such as 7, may be part of any statement by chance.
func (k *key) isShort() bool { return len(k.name) < prefixLetters }

// isNumber reports whether a driver may send the key in a form that words lacks, as a NUMERIC or a double.
func (k *key) isNumber() bool { return strings.Trim(k.name, "0123456789") == "" }

// words returns the texts that show that a statement belongs to the key.
func (k *key) words() []string {
	if k.isShort() {
		return []string{k.prefix}
	}
	words := []string{k.prefix, k.name}
	if escaped := url.QueryEscape(k.name); escaped != k.name {
		words = append(words, escaped) // as in the header Berth-Identity
	}
	// PostgreSQL's binary integers are big-endian, and those of MySQL and MongoDB little-endian.
	if n, err := strconv.ParseUint(k.name, 10, 64); err == nil {
		size := 8
		if n <= math.MaxUint32 {
			size = 4 // these bytes are also part of the longer form
		}
		big, little := binary.BigEndian.AppendUint64(nil, n), binary.LittleEndian.AppendUint64(nil, n)
		words = append(words, string(big[8-size:]), string(little[:size]))
	}
	// A driver may send a UUID or another hexadecimal ID without dashes, in the other case, or as bytes.
	digits := strings.ReplaceAll(k.name, "-", "")
	if raw, err := hex.DecodeString(digits); err == nil && len(raw) >= prefixLetters {
		for _, text := range []string{k.name, digits} {
			words = append(words, strings.ToLower(text), strings.ToUpper(text))
		}
		words = append(words, string(raw))
	}
	return words
}

// newKey returns an unused key, for which --prepare has run.
func (a *attempt) newKey() *key {
	k := &key{name: letters(keyLetters), prefix: letters(prefixLetters), headers: slices.Clone(a.workload.headers)}
	if a.config.Prepare != "" && !a.failed() {
		if err := a.prepare(k); err != nil {
			a.fail(fmt.Errorf("--prepare: %w", err))
		}
	}
	k.watch = a.cluster.database.Watch(k.words()...)
	a.keys = append(a.keys, k)
	return k
}

func (a *attempt) prepare(k *key) error {
	ctx, cancel := context.WithTimeout(a.ctx, a.stepTimeout())
	defer cancel()
	var stdout, stderr limitedBuffer
	cmd := a.cluster.processes.command(ctx, "prepare", "sh", "-c", a.config.Prepare)
	cmd.Env = append(cmd.Env, "KEY="+k.name, "URL=http://"+a.cluster.instances[0].listen(), "BERTH_SERVER="+a.cluster.address)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Second // a process in the background may keep the pipes open
	err := cmd.Run()
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("it did not finish within %v", a.stepTimeout())
	case stdout.overflowed:
		return fmt.Errorf("it printed more than %d bytes", prepareBytesMax)
	case err != nil:
		return fmt.Errorf("%w: %s", err, a.excerpt(string(stderr.data)))
	}
	if err := k.applyPrepared(string(stdout.data)); err != nil {
		return err
	}
	for _, h := range k.headers {
		a.secrets.add(h.value)
	}
	if a.preparedKeys[k.name] {
		return fmt.Errorf("it printed KEY=%s twice: each key must be new", k.name)
	}
	a.preparedKeys[k.name] = true
	return nil
}

// applyPrepared takes the headers and the key from the output of --prepare. Its errors do not quote
// the output, which has credentials.
func (k *key) applyPrepared(output string) error {
	for i, line := range strings.Split(strings.TrimPrefix(output, "\ufeff"), "\n") {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "KEY="); ok {
			k.name = name
		} else if h, ok := parseHeader(line); ok {
			k.headers = append(k.headers, h)
		} else if line != "" {
			return fmt.Errorf("line %d of its output is neither 'NAME: VALUE' nor KEY=ANOTHER: send other output to /dev/null", i+1)
		}
	}
	if len(k.name) > keyBytesMax || !keyPattern.MatchString(k.name) {
		return fmt.Errorf("the KEY that it printed must have 1 to %d letters, digits or characters of _.:@~-", keyBytesMax)
	}
	return nil
}

// limitedBuffer keeps the first prepareBytesMax bytes that are written to it, and then fails.
type limitedBuffer struct {
	data       []byte
	overflowed bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > prepareBytesMax {
		b.overflowed = true
		return 0, errors.New("too much output")
	}
	b.data = append(b.data, p...)
	return len(p), nil
}
