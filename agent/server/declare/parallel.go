package declare

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kinds"
)

// inParallel works on all cores, and returns the first error. As in a handler, a panic fails only the request.
func inParallel[T any](items []T, work func(T) error) error {
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for _, item := range items {
		group.Go(func() (err error) {
			defer func() {
				if cause := recover(); cause != nil {
					err = fmt.Errorf("panic: %v", cause)
				}
			}()
			return work(item)
		})
	}
	return group.Wait()
}

// errDiffers ends a rehearsal on a frozen stage at its first write.
var errDiffers = errors.New("the app differs from its files")

// findUnchanged compares the apps that exist on all cores, on a stage that takes no write. Most apps of a large directory are as
// their files say, and then need no turn on the real one.
func (c *change) findUnchanged(ctx context.Context) error {
	var existing []*appFiles
	for key, f := range c.apps {
		if f.converted == nil && len(c.base.JobsOrWaiting(key.Namespace, key.Name)) > 0 {
			existing = append(existing, f)
		}
	}
	if len(existing) < 2 {
		return nil
	}
	frozen := c.frozen(ctx)
	return inParallel(existing, func(f *appFiles) error {
		trial := &change{stage: new(*frozen), request: c.request, Options: c.Options, declared: c.declared}
		err := trial.writeApp(ctx, f)
		isReached := !trial.result.Unfinished && trial.result.Unmet == nil
		if err == nil && isReached && !slices.ContainsFunc(trial.result.Steps, func(s kinds.Step) bool { return s.Verb.Changes() }) {
			f.isUnchanged, f.steps = true, trial.result.Steps
		}
		return nil
	})
}

// blocks returns the objects and jobs that the servers compare, in the order of a change.
func (c *change) blocks() []*declaration {
	all := seq.Map(seq.SortedKeysFunc(c.declared, kinds.Compare), func(key kinds.Key) *declaration { return c.declared[key] })
	return seq.Select(all, func(d *declaration) bool { return d.spec != nil })
}
