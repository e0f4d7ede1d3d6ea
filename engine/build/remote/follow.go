package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/logsearch"
)

const (
	retryPause = 500 * time.Millisecond
	// patience is how long the servers may fail to answer, as during an election or an upgrade.
	patience = 2 * time.Minute
	// endPatience is how long a task may take to end after it has reported its result.
	endPatience = 5 * time.Second
)

// follower follows one build.
type follower struct {
	input  *builds.Input // nil unless this is the build's author
	client *api.Client
	build  *builds.Build
	say    func(format string, args ...any)
	log    io.Writer
	// unread says why the log is incomplete.
	unread error
}

// Follow copies a build's log until the build has ended, and returns an error unless both are complete. It cancels nothing.
func Follow(ctx context.Context, c *api.Client, b *builds.Build, say func(format string, args ...any), log io.Writer) (*builds.Build, error) {
	f := &follower{client: c.WithNamespace(b.Namespace), build: b, say: say, log: log}
	err := f.await(ctx, placed)
	if err == nil {
		err = f.follow(ctx)
	}
	if err != nil {
		return f.build, err
	}
	return f.build, errors.Join(f.outcome(), f.unread)
}

func placed(b *builds.Build) bool { return b.Status != builds.Pending }

// await reads the build again until a condition holds.
func (f *follower) await(ctx context.Context, reached func(*builds.Build) bool) error {
	changes := poll.Changes(api.Query{Index: f.build.ModifyIndex, Wait: patience / 4},
		func(ctx context.Context, q *api.Query) (*builds.Build, api.Meta, error) {
			return f.client.Builds().Get(ctx, f.build.ID, q)
		})
	changes.Patience = patience
	for !reached(f.build) {
		b, err := changes.Next(ctx)
		if err != nil {
			return err
		}
		if !placed(b) && b.Reason != "" && b.Reason != f.build.Reason {
			f.say("%s", b.Reason)
		}
		f.build = b
	}
	return nil
}

func (f *follower) follow(ctx context.Context) error {
	allocID, output := f.build.AllocID, &api.Output{Task: builds.Task, Follow: true}
	if allocID == "" {
		return nil
	}
	running, stop := context.WithCancel(ctx)
	var copying sync.WaitGroup
	copying.Go(func() {
		// CopyRest reads what this misses, and reports the error.
		_ = retry.Policy{First: retryPause, Max: retryPause}.Do(running, func() error { return CopyLog(running, f.client, allocID, output, f.log) })
	})
	err := f.await(ctx, (*builds.Build).Ended)
	stop()
	copying.Wait()
	if err != nil {
		return err
	}
	f.unread = Unread(CopyRest(ctx, f.client, allocID, output, f.log))
	return nil
}

// CopyRest copies the remaining output of a task that has reported its result. It waits for the task's end, because
// the result can arrive before the node has stored the last lines.
func CopyRest(ctx context.Context, c *api.Client, allocID string, request *api.Output, log io.Writer) error {
	ending, cancel := context.WithTimeout(ctx, endPatience)
	defer cancel()
	request.Follow = true
	err := CopyLog(ending, c, allocID, request, log)
	request.Follow = false
	if err == nil {
		return nil
	}
	err = CopyLog(ctx, c, allocID, request, log)
	if model.CodeOf(err) == model.CodeNotFound && request.Cursor == "" && copyArchive(ctx, c, allocID, request.Task, log) {
		return nil
	}
	return err
}

// copyArchive copies the output of an allocation that its node has collected, as one with a full disk does at once. It reports whether
// that was there, and complete.
func copyArchive(ctx context.Context, c *api.Client, allocID, task string, log io.Writer) (found bool) {
	for frame, err := range c.SearchLogs(ctx, logsearch.Query{Name: allocID, Task: task}, nil) {
		if err != nil || len(frame.Notes) > 0 {
			return false
		}
		for _, line := range frame.Lines {
			found = true
			if _, err := fmt.Fprintf(log, "%s\n", bytes.TrimSuffix(line.Data, []byte("\n"))); err != nil {
				return false
			}
		}
	}
	return found
}

// Unread explains an error of CopyLog, which may be nil.
func Unread(err error) error {
	switch {
	case err == nil:
		return nil
	case model.CodeOf(err) == model.CodeNotFound:
		return errors.New("the log is no longer kept")
	}
	return fmt.Errorf("the log cannot be read: %w", err)
}

// CopyLog copies a task's output, and moves the request's cursor past it.
func CopyLog(ctx context.Context, c *api.Client, allocID string, request *api.Output, log io.Writer) error {
	for frame, err := range c.Allocations().Output(ctx, allocID, *request) {
		if err != nil {
			return err
		}
		request.Cursor = frame.Cursor
		for _, chunk := range frame.Chunks {
			if _, err := log.Write(chunk.Data); err != nil {
				return err
			}
		}
	}
	return nil
}

// outcome reports how the build has ended.
func (f *follower) outcome() error {
	b := f.build
	if b.Status != builds.Complete {
		return fmt.Errorf("%s was not built: %s", b.Name, b.Reason)
	}
	if b.Reason != "" {
		f.say("Warning: %s", b.Reason)
	}
	f.say("Built %s in %v", b.Name, time.Duration(b.EndTime-b.CreateTime).Round(100*time.Millisecond))
	return nil
}
