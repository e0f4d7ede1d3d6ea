package objects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
)

// WriteRecord serves older CLIs, which store each object as a variable, called a record. It stores the corresponding object, or
// deletes it if the variable has no items.
func (h *Handlers) WriteRecord(ctx context.Context, r *msg.VariableRequest) (*msg.VariableResponse, error) {
	if r.CAS != nil || r.Lock != nil {
		return nil, model.Errorf(model.CodeInvalid,
			"%q stands for a Kubernetes object, and takes neither a check index nor a lock: use kubectl or steppe apply", r.Path)
	}
	if r.Forever {
		return nil, model.Errorf(model.CodeInvalid, "%q stands for a Kubernetes object: delete it without -forever, and then run steppe undo -erase", r.Path)
	}
	v := &model.Variable{Namespace: r.RequestNamespace(), Path: r.Path, Items: r.Items}
	write := &msg.ObjectsWriteRequest{WriteOptions: r.WriteOptions}
	if len(r.Items) > 0 {
		o, err := kube.FromRecord(v)
		if err != nil {
			return nil, err
		}
		write.Put = []msg.ObjectPut{{Object: *o, Overwrite: true}}
	} else if o := h.cfg.Store.Snapshot().ObjectOfRecord(v.Namespace, v.Path); o != nil {
		write.Delete = []kube.Ref{{Key: o.Key, ModifyIndex: o.ModifyIndex}}
	} else {
		return &msg.VariableResponse{WriteMeta: msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, Variable: v}, nil
	}
	out, err := h.Write(ctx, write)
	if err != nil {
		return nil, err
	}
	if out.Stale {
		return nil, model.Errorf(model.CodeUnavailable, "the object of %q changed during the write; try again", v.Path)
	}
	v.ModifyIndex = out.Index
	return &msg.VariableResponse{WriteMeta: out.WriteMeta, Variable: v}, nil
}

// MigrationTask returns the leader task that migrates applied manifests from their older storage, in variables, to the table of
// Kubernetes objects.
func (h *Handlers) MigrationTask() loop.Task {
	return loop.Task{
		Run: h.migrate,
		// TableConfig holds the feature level. Variables are watched too: a snapshot restore changes both tables, and a write
		// checked just before the level was reached may be committed after it.
		Tables:     []state.Table{state.TableConfig, state.TableVariables},
		MaxBackoff: time.Minute,
		Failure:    "cannot move the records of applied manifests out of their variables",
	}
}

func (h *Handlers) migrate(ctx context.Context) error {
	snap := h.cfg.Store.Snapshot()
	if snap.FeatureLevel() < feature.Objects {
		return nil
	}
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
