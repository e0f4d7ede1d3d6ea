package alloc

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// reconnectPause is the delay between attempts to reach a task's node.
	reconnectPause = 500 * time.Millisecond
	// quietAttempts is the number of failed attempts before the user is told.
	quietAttempts = 4
)

// source is the output of one task of one allocation.
type source struct {
	alloc   *model.AllocListStub
	task    string
	tasks   int        // the number of tasks in its group, if alloc does not say
	request api.Output // its cursor advances as output is read
	opened  bool
	said    string      // the last printed reason why the task has not started
	kept    bool        // its output came from an archive, so there is nothing to follow
	unread  bool        // streaming this task's output failed and was given up
	over    atomic.Bool // the allocation has ended
	done    atomic.Bool // following has ended

	partial [2]api.OutputChunk // the printer's partial lines, by stream
	filters [2]base.Filter     // the printer's filters, by stream
}

func (src *source) String() string {
	text := fmt.Sprintf("%s (allocation %s)", base.Clean(src.alloc.Name), base.ShortID(src.alloc.ID, false))
	if src.task == "" {
		return text
	}
	return fmt.Sprintf("task %q of %s", src.task, text)
}

// chunks reads output, resuming where the last call ended.
func (src *source) chunks(ctx context.Context, s *logSession) iter.Seq2[api.OutputChunk, error] {
	return func(yield func(api.OutputChunk, error) bool) {
		for frame, err := range s.o.Client.Allocations().Output(ctx, src.alloc.ID, src.request) {
			if model.CodeOf(err) == model.CodeNotFound && src.request.Cursor == "" && src.request.Follow == s.follow {
				if src.over.Load() && src.archived(ctx, s, yield) {
					src.kept = true
					return
				}
			}
			if err != nil {
				yield(api.OutputChunk{}, err)
				return
			}
			src.request.Cursor = frame.Cursor
			for _, c := range frame.Chunks {
				if !yield(c, nil) {
					return
				}
			}
		}
	}
}

// follow prints output as it arrives, until the task has ended. If the node is unreachable, it retries for as long
// as the allocation is live.
func (src *source) follow(ctx context.Context, s *logSession) {
	defer src.done.Store(true)
	defer s.printer.flush(src)
	src.request.Follow = true
	for attempts := 1; !src.kept; attempts++ {
		var failure error
		for chunk, err := range src.chunks(ctx, s) {
			failure = err
			if err == nil {
				attempts = 1
				s.printer.print(src, chunk)
			}
		}
		switch {
		case failure == nil || ctx.Err() != nil:
			return
		case !retry.NotRefused(failure) || src.over.Load() && attempts >= quietAttempts:
			src.unread = true
			s.printer.note("%s cannot be read: %v", src, failure)
			return
		case attempts == quietAttempts:
			s.printer.note("%s cannot be reached, retrying: %v", src, failure)
		}
		wake.Sleep(ctx, reconnectPause)
	}
}
