// Package answers limits the memory of the answers that an agent is sending, for all of its APIs together.
//
// Contract and invariants:
//
//   - A large answer is held only while its bytes are counted. A request that waits for room holds none.
//   - A party gets half of the room that the others leave, and a small answer never waits for room.
//
// Example:
//
//	err := answers.Memory().Deliver(ctx, party, answers.Patience, func() (answers.Answer, error) {
//		text, err := json.Marshal(find())
//		return answers.Text(text, write), err
//	})
package answers

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/memlimit"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// Large is the size above which an answer is counted. A smaller one takes about as much memory as its connection.
	Large = 64 << 10
	// Patience is how long a read waits for room. It is long enough for a stalled reader to time out and free some.
	Patience = time.Minute
	// Streams and Downloads are appended to a party, so that those, which can last long, do not hold up its other answers.
	Streams, Downloads = " streams", " downloads"
	// Answers may take 1/memoryShare of the agent's memory.
	memoryShare = 16
	// One answer counts as at most 1/answerShare of the budget, so that even the largest leaves room for other parties.
	answerShare = 4
)

// ErrBusy means that a read has waited for room in vain.
var ErrBusy = model.Errorf(model.CodeUnavailable, "this agent is busy with clients that are slow to read large answers: try again")

// Answer is ready to be sent. Its zero value sends nothing.
type Answer struct {
	// Bytes is the memory that it holds until Send returns.
	Bytes int
	Send  func() error
}

// Text returns the answer that passes text to write.
func Text(text []byte, write func([]byte) error) Answer {
	return Answer{len(text), func() error { return write(text) }}
}

func (a Answer) send() error {
	if a.Send == nil {
		return nil
	}
	return a.Send()
}

// Budget is the memory for answers.
type Budget struct {
	bytes, encoders *keylock.Pool
	largest         int
}

// NewBudget returns a budget of some bytes.
func NewBudget(bytes int) *Budget {
	return &Budget{bytes: keylock.NewPool(bytes), encoders: keylock.NewPool(2 * max(runtime.GOMAXPROCS(0), 2)), largest: bytes / answerShare}
}

// Memory returns the budget of this process.
var Memory = sync.OnceValue(func() *Budget { return NewBudget(int(memlimit.Bytes() / memoryShare)) })

// Party returns whose share a request takes: that of its namespace, so that a team cannot get more with more tokens, or else its caller's.
func Party(who *acl.Principal, namespace string) string {
	if namespace != "" && namespace != model.AllNamespaces && who.May(acl.Namespace, namespace, "") {
		return namespace
	}
	return rpc.Party(who)
}

// Deliver sends the answer that produce returns. If a large one finds no room, it is dropped, and produced again once there is
// some. Patience is as for Take.
func (b *Budget) Deliver(ctx context.Context, party string, patience time.Duration, produce func() (Answer, error)) error {
	first, err := produce()
	if err != nil {
		return err
	}
	size := first.Bytes
	if size <= Large {
		return first.send()
	}
	if release, ok := b.bytes.TryAcquireN(party, min(size, b.largest)); ok {
		defer release()
		return first.send()
	}
	release, err := b.Take(ctx, party, patience, size)
	if err != nil {
		return err
	}
	defer release()
	second, err := produce()
	if err != nil {
		return err
	}
	return second.send()
}

// Take waits until there is room for some bytes. Unless patience is 0, it gives up with ErrBusy after that time.
func (b *Budget) Take(ctx context.Context, party string, patience time.Duration, bytes int) (release func(), err error) {
	wait := ctx
	if patience > 0 {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	release, err = b.bytes.AcquireN(wait, party, min(bytes, b.largest))
	if err != nil && ctx.Err() == nil {
		return nil, ErrBusy
	}
	return release, err
}

// Encode runs encode, which must not wait for anything. Only a few run at once, because the size of their results is not known yet.
func (b *Budget) Encode(ctx context.Context, party string, encode func() (Answer, error)) (a Answer, err error) {
	release, ok := b.encoders.TryAcquire(party) // also after ctx has ended, so that a finished write is answered
	if !ok {
		if release, err = b.encoders.Acquire(ctx, party); err != nil {
			return a, err
		}
	}
	defer release()
	return encode()
}

type receiptKey struct{}

// WithReceipts returns the context for opening a stream whose messages the caller passes on, and calls passed for. A handler in
// the same process only queues its messages, and could not otherwise tell how long a large one takes memory.
func WithReceipts(ctx context.Context) (_ context.Context, passed func(bytes int)) {
	receipts := make(chan struct{}, 1)
	return context.WithValue(ctx, receiptKey{}, receipts), func(bytes int) {
		if bytes > Large && len(receipts) == 0 { // a handler in another process collects none
			receipts <- struct{}{}
		}
	}
}

// AwaitReceipt waits until the caller of a stream has passed on the message that was just sent; see WithReceipts.
func AwaitReceipt(ctx context.Context, bytes int) {
	if receipts, ok := ctx.Value(receiptKey{}).(chan struct{}); ok && bytes > Large {
		select {
		case <-receipts:
		case <-ctx.Done():
		}
	}
}
