package deploy

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	// cancelPatience bounds the request that ends the rehearsal of an interrupted deploy.
	cancelPatience = 5 * time.Second
	// AcceptLossTag, in the subject of a commit, stands for Options.AcceptLoss.
	AcceptLossTag = "[accept loss]"
)

// rehearse has the leader try the planned release on a fork, and fails unless that goes well.
func (r *run) rehearse(ctx context.Context) error {
	if r.Rehearse == nil {
		return nil
	}
	write := r.set.ReleaseWrite()
	if write == nil && r.set.FromKubernetes() {
		return invalid("Kubernetes objects cannot be rehearsed, because a fork does not copy them: apply them in another namespace")
	} else if write == nil {
		r.say("There is no new release to rehearse.")
		return nil
	}
	q := &api.Query{Params: map[string]string{"accept_loss": strconv.FormatBool(r.AcceptLoss)}}
	begun, err := r.client.Forks().Rehearse(ctx, write, *r.Rehearse, q)
	if err != nil {
		return fmt.Errorf("nothing was released, because the rehearsal could not begin: %w", err)
	}
	if begun.Operation == nil {
		r.say("%s has no live release yet, so there is nothing to rehearse on.", write.Release.App)
		return nil
	}
	r.say("Rehearsing on a fork of %s.", begun.Fork.App)
	op, err := r.followRehearsal(ctx, begun.Operation)
	if err != nil {
		return fmt.Errorf("nothing was released, because the rehearsal could not be followed: %w", err)
	}
	if op.Status != operation.Done {
		r.sayOutput(ctx, begun.Fork)
		return conflict("the rehearsal has failed, and production was not touched: %s", op.Failure)
	}
	r.say("The rehearsal has passed.")
	return nil
}

func (r *run) followRehearsal(ctx context.Context, begun *operation.Operation) (*operation.Operation, error) {
	changes := poll.Changes(api.Query{Wait: time.Minute}, func(ctx context.Context, q *api.Query) (*operation.Operation, api.Meta, error) {
		return r.client.Operations().Get(ctx, begun.ID, q)
	})
	said := 0
	op, err := changes.Until(ctx, func(op *operation.Operation) bool {
		for ; said < len(op.Log); said++ {
			r.say("  %s", op.Log[said])
		}
		return !op.Status.Active()
	})
	if ctx.Err() != nil {
		r.say("The rehearsal is cancelled, and nothing was released.")
		later, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelPatience)
		defer stop()
		_, _ = r.client.Operations().Cancel(later, begun, false) // otherwise it runs to its end, and deletes its fork then
	}
	return op, err
}

// sayOutput shows the last lines of what has failed in a fork, if the caller may read them.
func (r *run) sayOutput(ctx context.Context, f *repos.Fork) {
	client := r.client.WithNamespace(f.Namespace)
	allocs, _, _ := client.Allocations().List(ctx, nil) // the failure says where to look
	var last *model.AllocListStub
	for _, a := range allocs {
		if a.ClientStatus == model.ClientFailed && (last == nil || a.CreateIndex > last.CreateIndex) {
			last = a
		}
	}
	if last == nil {
		return
	}
	for name, task := range last.TaskStates {
		if task.Failed {
			lines := outcome.Output(ctx, client, &apps.Release{Namespace: f.Namespace, App: f.App, FailedAlloc: last.ID, FailedTask: name})
			for _, line := range lines {
				r.say("%s", line)
			}
		}
	}
}
