package samples

import (
	"context"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// The values and the message of docs/jobs.md.
type (
	Chat struct {
		User  string
		Lines []string
	}
	Wallet struct{ Balance int }
	Debit  struct{ Amount int }
)

var model func(ctx context.Context, question, idempotencyKey string) (string, error)

// HandleJobs is in docs/jobs.md.
func HandleJobs(chats *lookupclient.State[Chat], wallets *lookupclient.State[Wallet]) {
	lookupclient.HandleJob(chats, "answer", func(ctx context.Context, job *lookupclient.Job[Chat, string]) (lookupclient.Change[Chat], error) {
		text, err := model(ctx, job.Args, job.Token)
		return func(c *Chat, key *lookupclient.Key) error {
			c.Lines = append(c.Lines, text)
			return key.Send(placement.Identity{Kind: "wallet", Key: c.User}, "debit", Debit{Amount: 1})
		}, err
	})
	lookupclient.HandleMessage(wallets, "debit", func(w *Wallet, _ *lookupclient.Key, m lookupclient.Message[Debit]) error {
		w.Balance -= m.Args.Amount
		return nil
	})
}

// ScheduleJob is in docs/jobs.md.
func ScheduleJob(a *lookupclient.Activation, chats *lookupclient.State[Chat], user, question string) error {
	_, err := chats.Change(ctx, a, func(c *Chat, key *lookupclient.Key) error {
		c.User = user
		return key.Schedule("answer", lookupclient.JobOptions{Args: question})
	})
	return err
}
