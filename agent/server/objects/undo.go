package objects

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/trash"
)

// find returns the trash items that a request names and its caller may act on, oldest first. Its error does not reveal whether
// other items exist. It returns no items for a retry of a completed request.
func (h *Handlers) find(ctx context.Context, r *msg.TrashRequest, c acl.Capability) ([]*trash.Item, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.cfg.Store.Snapshot()
	if r.RequestID != "" && snap.Request(r.RequestID) != nil {
		return nil, nil
	}
	who, ref := rpc.PrincipalOf(ctx), r.Ref()
	if ref.Namespace == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, `the %s needs one namespace, not "*"`, ref.Label())
	}
	found := seq.Select(slices.AppendSeq(slices.Collect(snap.Trash("")), snap.Trash(ref.Namespace)), func(item *trash.Item) bool {
		return item.Matches(ref) && msg.CheckTrash(who, &item.Entry, c) == nil && snap.Reaches(who, item.Namespace, item.NamespaceID, item.Index)
	})
	if len(found) > 0 {
		return found, nil
	}
	if err := msg.CheckTrash(who, &trash.Entry{Ref: ref}, c); err != nil {
		return nil, err
	}
	return nil, model.Errorf(model.CodeNotFound, "no such %s is in the trash of namespace %q: steppe undo lists what is, and -from takes it out of a backup",
		ref.Label(), ref.Namespace)
}

func (h *Handlers) erase(ctx context.Context, r *msg.TrashRequest) (*msg.WriteMeta, error) {
	found, err := h.find(ctx, r, acl.Destroy)
	if err == nil {
		found, err = withParts(h.cfg.Store.Snapshot(), rpc.PrincipalOf(ctx), found)
	}
	if err != nil {
		return nil, err
	}
	command := &fsm.EraseTrash{Items: seq.Map(found, func(item *trash.Item) trash.Ref { return item.Ref })}
	out, err := proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, r.RequestID, command)
	return &msg.WriteMeta{Index: out.Index}, err
}

func (h *Handlers) undo(ctx context.Context, r *msg.TrashRequest) (*msg.TrashResponse, error) {
	found, err := h.find(ctx, r, acl.Write)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 { // a retry: return the outcome of the first attempt
		ref := r.Ref()
		ref.Index = state.SeedIndex // matches no item, in case the stored outcome expires meanwhile
		return h.commitUndo(ctx, r.RequestID, &fsm.Undelete{Item: trash.Item{Entry: trash.Entry{Ref: ref}}}, trash.Restored{})
	}
	item := found[len(found)-1]
	// A Kubernetes object can let somebody in, and a cron job runs a command. The trash is no way around the refusal of either.
	isCron := len(item.Jobs) > 0 && item.Jobs[0].Job.ActsFor != nil
	if (item.ObjectKey != nil || isCron) && rpc.PrincipalOf(ctx).UndoableOnly() {
		return nil, rpc.Irreversible("bringing back the " + item.Label())
	}
	if item.Kind == trash.App {
		return h.undeleteApp(ctx, r.RequestID, item)
	}
	if err := h.undeleteData(ctx, item); err != nil {
		return nil, err
	}
	out, err := h.undelete(ctx, r.RequestID, item, nil)
	if err == nil {
		h.undeleteCompanions(ctx, item, slices.Collect(h.cfg.Store.Snapshot().Trash(item.Namespace)), out)
		out.Restored.Notes = append(out.Restored.Notes, restOfApp(h.cfg.Store.Snapshot(), item)...)
	}
	return out, err
}

// Take restores one item from a saved snapshot into the cluster.
func (h *Handlers) Take(ctx context.Context, saved *state.Snapshot, ref trash.Ref) (*msg.TrashResponse, error) {
	if ref.Kind == trash.HostVolume {
		return nil, model.Errorf(model.CodeInvalid, "a saved state has no data of volumes: use steppe volume restore")
	}
	if ref.Kind == trash.App {
		return nil, model.Errorf(model.CodeInvalid, "only the trash has whole apps: take each job with steppe undo job -from, and then use steppe app restore")
	}
	item := saved.ItemNamed(ref)
	if item == nil {
		return nil, model.Errorf(model.CodeNotFound, "the saved state has no %s in namespace %q: check the name and -namespace, or choose another time",
			ref.Label(), ref.Namespace)
	}
	var loaded []*images.Image
	if len(item.Jobs) > 0 {
		for img := range images.NamedBy(saved.Images(), item.Jobs[0].Job) {
			loaded = append(loaded, img)
		}
	}
	out, err := h.undelete(ctx, "", item, loaded)
	if err == nil {
		h.undeleteCompanions(ctx, item, savedCompanions(saved, item), out)
	}
	return out, err
}

// undelete runs admission on a trash item with the caller's permissions, and commits the item together with the changes that
// restoring it causes.
func (h *Handlers) undelete(ctx context.Context, requestID string, stored *trash.Item, loaded []*images.Image) (*msg.TrashResponse, error) {
	command, err := h.undeleteCommand(ctx, stored)
	if err != nil {
		return nil, err
	}
	command.Images = loaded
	snap, end, err := h.begin(ctx, stored.Namespace)
	if err != nil {
		return nil, err
	}
	defer end()
	restored, err := h.prepareUndo(ctx, snap, command)
	if err != nil {
		return nil, err
	}
	return h.commitUndo(ctx, requestID, command, *restored)
}

// undeleteCommand returns a command with a copy of an item, whose secrets have the present key.
func (h *Handlers) undeleteCommand(ctx context.Context, stored *trash.Item) (*fsm.Undelete, error) {
	command := new(fsm.Undelete)
	encoded, err := stored.MarshalMsg(nil)
	if err == nil {
		_, err = command.Item.UnmarshalMsg(encoded)
	}
	if err == nil {
		err = h.cfg.Secrets.ResealItem(ctx, &command.Item)
	}
	return command, err
}

// prepareUndo completes and checks a command. The caller holds the turn lock.
func (h *Handlers) prepareUndo(ctx context.Context, snap *state.Snapshot, command *fsm.Undelete) (*trash.Restored, error) {
	item := &command.Item
	if err := fsm.CheckUndelete(snap, item); err != nil {
		return nil, err
	}
	parts, notes, err := h.entailed(ctx, snap, command)
	if err != nil {
		return nil, err
	}
	notes = append(notes, lowerCeiling(rpc.PrincipalOf(ctx), item.Object)...)
	if err := h.rehearseUndo(ctx, snap, command, parts); err != nil {
		return nil, err
	}
	if err := h.rejoin(ctx, snap, command); err != nil {
		notes = append(notes, fmt.Sprintf("it does not rejoin the set %s, so -prune will not remove it: %v", item.Set, err))
	}
	missing := missingVariables(rpc.PrincipalOf(ctx), snap, item)
	return &trash.Restored{
		Notes:      slices.Concat(notes, remarks(snap, command), removedImages(snap, command.Images), missing),
		Incomplete: len(missing)+len(parts.Later) > 0,
	}, nil
}

// entailed returns the jobs, policies and objects that change when a trash item is restored.
func (h *Handlers) entailed(ctx context.Context, snap *state.Snapshot, command *fsm.Undelete) (parts *msg.ObjectsWriteRequest, notes []string, err error) {
	item := &command.Item
	parts = &msg.ObjectsWriteRequest{}
	if item.ObjectKey != nil && h.cfg.Front != nil {
		stage, admission := h.stage(snap)
		if item.Variable != nil {
			if _, err := admission.Undelete(ctx, "", command); err != nil {
				return nil, nil, err
			}
		}
		if notes, err = h.cfg.Front().Revive(ctx, snap, stage.machine.Store().Snapshot(), item, parts); err != nil {
			return nil, nil, err
		}
	}
	for _, p := range item.Policies {
		switch {
		case snap.NetworkPolicy(p.Namespace, p.Name) != nil:
		case snap.MeshConfig().InUse():
			parts.Policies = append(parts.Policies, p)
			notes = append(notes, fmt.Sprintf("its network policy %q is back too", p.Name))
		default:
			notes = append(notes, fmt.Sprintf("its network policy %q is not back, because the cluster's network is off", p.Name))
		}
	}
	return parts, notes, nil
}

// rehearseUndo adds the restored job and the side effects to an undelete command. It checks each of them by running admission
// on a fork of the state.
func (h *Handlers) rehearseUndo(ctx context.Context, snap *state.Snapshot, command *fsm.Undelete, parts *msg.ObjectsWriteRequest) (err error) {
	stage, admission := h.stage(snap)
	if item := &command.Item; len(item.Jobs) > 0 {
		own := msg.JobRegisterRequest{Job: item.Revived(), Submission: item.Jobs[0].Source}
		own.Job.Stop = own.Job.Stop || len(missingVolumes(snap, own.Job)) > 0
		if i := slices.IndexFunc(parts.Jobs, func(r msg.JobRegisterRequest) bool { return r.Job.ID == item.Name }); i >= 0 {
			if !own.Job.Stop { // use the job derived from the current Services and other objects
				own = parts.Jobs[i]
			}
			parts.Jobs = slices.Delete(parts.Jobs, i, i+1)
		}
		if command.Register, err = admission.Readmit(ctx, own.Job, own.Submission); err != nil {
			return err
		}
	}
	if _, err := admission.Undelete(ctx, "", command); err != nil {
		return err
	}
	if o := command.Item.Object; o != nil {
		if _, err := admit.CheckService(snap, stage.machine.Store().Snapshot(), o); err != nil {
			return err
		}
	}
	stage.steps = nil
	if _, err := admission.WriteParts(ctx, parts); err != nil {
		return err
	}
	if key := command.Item.ObjectKey; key != nil && key.Namespace != "" {
		if err := h.checkQuotas(snap, stage, quotasIn(snap, key.Namespace)); err != nil {
			return err
		}
	}
	command.Effects = &fsm.WriteObjects{Bases: parts.Bases, Steps: slices.Clone(stage.steps)}
	for _, put := range parts.Put {
		command.Effects.Put = append(command.Effects.Put, put.Object)
	}
	for _, later := range parts.Later {
		later.EnforceIndex = false // the job may already exist in the fork
		if _, err := admission.RegisterPart(ctx, later); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handlers) commitUndo(ctx context.Context, requestID string, command *fsm.Undelete, restored trash.Restored) (*msg.TrashResponse, error) {
	out, err := admit.New(h.cfg.Admission).Undelete(ctx, requestID, command)
	if err != nil {
		return nil, err
	}
	restored.Entry = *out.Value.(*trash.Entry)
	if command.Register != nil && command.Register.Eval != nil {
		restored.EvalID = command.Register.Eval.ID
	}
	return &msg.TrashResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Restored: restored}, nil
}

// remarks returns notes for the user about anything that is not restored along with an item.
func remarks(snap *state.Snapshot, command *fsm.Undelete) (notes []string) {
	item := &command.Item
	if item.Tenant != nil && seq.Any(snap.Trash(item.Name), func(*trash.Item) bool { return true }) {
		return []string{"what was deleted in it is still in the trash: steppe undo -namespace " + item.Name}
	}
	for _, v := range snap.VolumesOfItem(item.Ref) {
		if n := snap.Node(v.Volume.NodeID); n == nil || n.Status != model.NodeStatusReady {
			notes = append(notes, fmt.Sprintf("the data of volume %s is on node %s, which is down or gone. If that is lost, use steppe volume restore -node",
				v.Volume.Name, v.Volume.NodeName))
		}
	}
	if command.Register == nil {
		return notes
	}
	job := command.Register.Job
	if missing := missingVolumes(snap, job); len(missing) > 0 {
		remedy := "steppe volume restore"
		claim, _ := kube.InstanceClaim(job.Namespace, missing[0])
		for v := range snap.VolumesInTrash(job.Namespace) {
			if v.Of.Kind == trash.HostVolume && v.Of.Name == missing[0] {
				remedy = "steppe undo " + hint.InNamespace(job.Namespace, "volume "+missing[0])
			} else if v.Of.Kind == trash.KindOf(claim) && v.Of.Name == claim.Name {
				remedy = "steppe undo " + hint.InNamespace(job.Namespace, strings.ToLower(claim.Kind)+" "+claim.Name) + ", likewise for its other claims"
			}
		}
		return []string{fmt.Sprintf("it is stopped, because it would start with an empty volume in place of %s. "+
			"Get the data back with %s, and then run: steppe job start %s", strings.Join(missing, ", "), remedy, hint.InNamespace(job.Namespace, job.ID))}
	}
	if job.Stop {
		notes = append(notes, "it was not running, so it is stopped: steppe job start "+hint.InNamespace(job.Namespace, job.ID))
	}
	return notes
}

// removedImages returns a note for each image of a saved state that is no longer on any node.
func removedImages(snap *state.Snapshot, saved []*images.Image) (notes []string) {
	remedy := "load the same archive again with steppe image load"
	if snap.BackupConfig() != nil {
		remedy = "it is fetched from the cluster's backups. If they no longer have it, " + remedy
	}
	for _, img := range saved {
		if now := snap.Image(img.Key()); now == nil || len(now.Holders) == 0 {
			notes = append(notes, fmt.Sprintf("no node holds its image %s any more: %s", img, remedy))
		}
	}
	return slices.Compact(notes)
}

// missingVolumes returns the names of a job's volumes that no longer exist, and that running the job would create again.
func missingVolumes(snap *state.Snapshot, job *model.Job) (names []string) {
	for _, g := range job.TaskGroups {
		for _, r := range g.VolumeRequests() {
			for index := range g.Count {
				name := r.SourceFor(index)
				exists := len(snap.VolumesNamed(job.Namespace, name)) > 0 || snap.CSIVolume(job.Namespace, name) != nil
				if r.Create && r.NFS == "" && !exists && len(snap.NodesOffering(name)) == 0 {
					names = append(names, name)
					break
				}
			}
		}
	}
	return names
}

// missingVariables returns a note for each variable, Secret and ConfigMap that a job uses and that is still in the trash.
func missingVariables(who *acl.Principal, snap *state.Snapshot, job *trash.Item) (notes []string) {
	if len(job.Jobs) == 0 {
		return nil
	}
	for other := range snap.Trash(job.Namespace) {
		if other.Variable == nil || snap.Variable(job.Namespace, other.Variable.Path) != nil || !reads(job.Jobs[0].Job, other.Variable.Path) {
			continue
		}
		if strings.HasPrefix(other.Variable.Path, acl.OwnedVariables(job.Name)) { // it comes back with the job
			continue
		}
		note := "its variable is in the trash too: steppe undo " + hint.InNamespace(job.Namespace, "var "+other.Name)
		if key := other.ObjectKey; key != nil {
			note = fmt.Sprintf("its %s is in the trash too: steppe undo %s %s", key.Kind, hint.InNamespace(job.Namespace, strings.ToLower(key.Kind)), key.Name)
		}
		if !snap.Inherited(other) && msg.CheckTrash(who, &other.Entry, acl.List) == nil && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes
}

// reads reports whether a job may read the variable at path: either the path is under nomad/jobs/<job>, or one of the job's
// templates names it.
func reads(job *model.Job, path string) bool {
	return job.TemplatesContain(`"`+path+`"`) || job.TemplatesContain(`"`+path+`/"`) || strings.HasPrefix(path+"/", "nomad/jobs/"+job.ID+"/")
}
