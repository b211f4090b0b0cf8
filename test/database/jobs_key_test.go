//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient"
)

// This file has the rows of TestJobs for the calls of a Key, and for arguments.

func cancelJobs(id string) noteChange {
	return func(_ *note, key *jobKey) error { key.Cancel(id); return nil }
}

// Removing the jobs with that name would hurt a program that has meant the ID of a finished job.
func testCancelByName(_ *testing.T, k *noteKey) {
	for _, id := range []string{"", "work"} {
		k.change(schedule(jobOptions{ID: id, At: inAnHour()}))
	}
	k.change(cancelJobs("work"))
	k.wantError(k.tryChange(cancelJobs("work")), lookupclient.ErrInvalid) // the job without an ID would still run
	k.want(1)
	k.change(func(_ *note, key *jobKey) error { key.Delete(); return nil })

	k.change(func(_ *note, key *jobKey) error {
		err := key.Send(k.id, "add", "a message is no job")
		key.Cancel("add")
		return err
	})
	k.settle("a message is no job")
}

// The failed attempt may have had its side effect, so the retry needs the same idempotency key.
func testRetryKeepsToken(t *testing.T, k *noteKey) {
	tokens := make(chan string, 100)
	k.onWork(func(_ context.Context, job *noteJob) (noteChange, error) {
		tokens <- job.Token
		return nil, errors.New("timeout")
	})
	failOnce := func(args string) string {
		k.change(schedule(jobOptions{ID: "a", Args: args}))
		k.awaitError("timeout")
		return <-tokens
	}
	first := failOnce("700")
	k.change(schedule(jobOptions{ID: "a", Args: "700", At: inAnHour()}))
	if got := failOnce("700"); got != first {
		t.Errorf("a retry: got the token %s, want %s", got, first)
	}
	other := failOnce("800")
	k.change(cancelJobs("a"))
	if afterCancel := failOnce("800"); other == first || afterCancel == other {
		t.Errorf("got the tokens %s, %s for other arguments and %s after Cancel, want three", first, other, afterCancel)
	}
}

// A full key still takes the work that can empty it, up to a higher bound.
func testFullKeyReplies(t *testing.T, k *noteKey) {
	const perMiB = jobrow.EntriesBytesMax / jobrow.ArgsBytesMax
	scheduleLarge := func(key *jobKey, count int) (err error) {
		for range count {
			err = key.Schedule("work", jobOptions{At: inAnHour(), Args: strings.Repeat("x", jobrow.ArgsBytesMax-len(`""`))})
		}
		return err
	}
	k.change(schedule(jobOptions{ID: "a", At: inAnHour()}))
	k.change(func(_ *note, key *jobKey) error { return scheduleLarge(key, perMiB-1) })
	k.onMessage(func(key *jobKey, m lookupclient.Message[string]) error { return scheduleLarge(key, len(m.Args)) })
	sender := k.newKey(t)
	sender.change(send(k, "1"))
	sender.settle()

	k.change(schedule(jobOptions{ID: "a", At: inAnHour()})) // a replacement needs no room
	k.wantError(k.tryChange(schedule(jobOptions{})), lookupclient.ErrLimit)
	sender.change(send(k, strings.Repeat("x", 2*perMiB)))
	sender.awaitError("at most 3145728")
}

// 0.14.0 has stored such arguments, and has then failed to load them.
func testDeepStoredArguments(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	args := strings.Repeat("[", 9998) + strings.Repeat("]", 9998)
	const format = `j{"jobs":[{"t":"1-a","name":"add","at":%d,"args":%s,"to":"%s","stamp":%[1]d}],"receipts":[],"floor":0}` + "\n"
	column := fmt.Sprintf(format, time.Now().UnixMilli(), args, receiver.id)
	_, err := k.site.admin.Exec(fmt.Sprintf("INSERT INTO berth_state VALUES ('%s', 1, 0, '%s')", k.id, column))
	check(t, err)

	k.change(appendLine("loaded"))
	k.awaitError("do not fit the handler") // which takes a string, so the message has got that far
	if !strings.Contains(k.column(), args) {
		t.Error("the row has lost the arguments")
	}
}
