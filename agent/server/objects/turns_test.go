package objects

import (
	"context"
	"errors"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestWhoWaitsForAWrite(t *testing.T) {
	w := newWorld(t)
	w.Must(&fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "shared"}})
	for name, quota := range map[string]string{"a": "shared", "b": "shared", "c": ""} {
		w.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: name, Quota: quota}})
	}
	in := func(namespace, id string) *request {
		part := job(id)
		part.Job.Namespace = namespace
		return &request{Jobs: []msg.JobRegisterRequest{part}}
	}
	ended, cancel := context.WithCancel(w.ctx)
	cancel()
	w.between = func() {
		if w.write(in("c", "other")).Stale {
			t.Error("the write of another team is stale")
		}
		for _, namespace := range []string{"a", "b", wholeCluster} {
			if _, _, err := w.begin(ended, namespace); !errors.Is(err, context.Canceled) {
				t.Errorf("a write in %q does not wait: %v", namespace, err)
			}
		}
	}
	if w.write(in("a", "large")).Stale || w.Store.Snapshot().Job("c", "other") == nil {
		t.Error("one of the two writes is not made")
	}
}
