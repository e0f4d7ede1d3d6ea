package objects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// MigrationTask returns the leader task that migrates applied manifests from their older storage, in variables, to the table of
// Kubernetes objects.
func (h *Handlers) MigrationTask() loop.Task {
	return loop.Task{
		Run:        h.migrate,
		Tables:     []state.Table{state.TableVariables},
		MaxBackoff: time.Minute,
		Failure:    "cannot move the records of applied manifests out of their variables",
	}
}

func (h *Handlers) migrate(ctx context.Context) error {
	snap := h.cfg.Store.Snapshot()
	var failures []error
	for ns := range snap.Namespaces(state.Range{}) {
		for _, v := range slices.Collect(snap.Variables(state.Range{Namespace: ns.Name, Prefix: kube.Records})) {
			if err := h.migrateRecord(ctx, v); err != nil {
				failures = append(failures, fmt.Errorf("namespace %s: %w", ns.Name, err))
			}
		}
	}
	return errors.Join(failures...)
}

// migrateRecord replaces the variable that records an applied manifest with a stored object, in one log entry. It changes no job.
func (h *Handlers) migrateRecord(ctx context.Context, sealed *model.SealedVariable) error {
	v, err := h.cfg.Secrets.Open(ctx, sealed)
	if err != nil {
		return err
	}
	o, err := kube.FromRecord(v)
	if err != nil {
		return fmt.Errorf("%w: remove it with steppe var delete", err)
	}
	snap, end, err := h.begin(ctx, wholeCluster)
	if err != nil {
		return err
	}
	defer end()
	remove, err := fsm.NewCommand(&fsm.DeleteVariable{Namespace: v.Namespace, Path: v.Path, CAS: &sealed.ModifyIndex})
	if err != nil {
		return err
	}
	write := &fsm.WriteObjects{Steps: []fsm.Step{{Kind: uint16(remove.Kind), Body: remove.Body}}}
	if snap.Object(o.Key) == nil && !outlived(snap, o) {
		o.UID, o.CreateIndex, o.CreateTime = proposal.RandomID(), sealed.CreateIndex, sealed.CreateTime
		if err := o.Follow(nil); err != nil {
			return err
		}
		write.Put = []kube.Object{*o}
	}
	_, err = proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, "", write)
	return err
}

// outlived reports whether a record is left over from a workload whose job was deleted, or now belongs to another workload.
func outlived(snap *state.Snapshot, o *kube.Object) bool {
	if o.Job == "" {
		return false
	}
	return snap.Job(o.Key.Namespace, o.Job) == nil || snap.ObjectOfJob(o.Key.Namespace, o.Job) != nil
}
