package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log"
	"net/http"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
)

var answerPolicy = lookupclient.JobPolicy{Timeout: time.Minute}

// model stands in for a language model. It calls onToken with each token of its answer.
func model(ctx context.Context, _ string, onToken func(string)) error {
	for _, token := range []string{"It", " ships", " today."} {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(300 * time.Millisecond):
			onToken(token)
		}
	}
	return nil
}

func (s *Support) answer(ctx context.Context, job *lookupclient.Job[Chat, string]) (lookupclient.Change[Chat], error) {
	if job.Attempt > 3 {
		return addAnswer("Please ask again."), nil
	}
	draft := ""
	err := model(ctx, job.Args, func(token string) {
		draft += token
		s.drafts.Emit(job.Key, draft)
	})
	return addAnswer(draft), err
}

func addAnswer(text string) lookupclient.Change[Chat] {
	return func(chat *Chat, _ *lookupclient.Key) error {
		chat.Lines, chat.Answering = append(chat.Lines, text), false
		return nil
	}
}

func (s *Support) stream(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	w.Header().Set("Content-Type", "text/event-stream")
	var writing sync.Mutex
	send := func(event any) {
		writing.Lock()
		defer writing.Unlock()
		if data, err := json.Marshal(event); err == nil {
			fmt.Fprintf(w, "data: %s\n\n", data)
			_ = http.NewResponseController(w).Flush() // a failure also ends the request's context
		}
	}

	stop := s.drafts.Listen(a.Identity.Key, func(draft string) { send(map[string]string{"draft": draft}) })
	defer stop()
	for chat, err := range s.chats.Watch(r.Context(), a) {
		if err != nil {
			if r.Context().Err() == nil && !errors.Is(err, lookupclient.ErrGone) {
				log.Print(err)
			}
			return
		}
		send(chat)
	}
}
