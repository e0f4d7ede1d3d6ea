package admit

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/copies"
)

// growthPatience is short, because a write may hold its namespace's turn meanwhile.
const growthPatience = 2 * time.Second

// volumeSet changes a volume's settings for backups and standby copies, or raises its size limit.
func (h *Handlers) volumeSet(ctx context.Context, r *msg.VolumeSetRequest) (*msg.VolumeResponse, error) {
	snap := h.cfg.Store.Snapshot()
	now := snap.Volume(r.ID)
	if now == nil || now.Namespace != r.RequestNamespace() {
		return nil, model.Errorf(model.CodeNotFound, "volume not found")
	}
	v, err := changedVolume(snap, *now, r.Change)
	if err != nil {
		return nil, err
	}
	if r.Change.BeforeBackup != nil {
		if err := mayRunCommand(ctx, &v); err != nil {
			return nil, err
		}
	}
	if r.Change.SizeMB != nil && v.SizeMB > 0 { // also for the recorded size, which the volume may not have reached
		release, err := proposal.Writer{Store: h.cfg.Store}.HoldRoom(ctx, &fsm.PutVolume{Volume: v})
		if err != nil {
			return nil, err
		}
		defer release()
		if _, err := msg.ClientVolume.Call(ctx, h.cfg.Node(v.NodeID), &msg.ClientVolumeRequest{Volume: v}); err != nil {
			return nil, err
		}
	}
	out, err := h.propose(ctx, "", &fsm.PutVolume{Volume: v})
	if err != nil {
		return nil, err
	}
	return &msg.VolumeResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Volume: &v}, nil
}

// mayRunCommand checks that the caller may give a volume its before_backup command, which runs in a task.
func mayRunCommand(ctx context.Context, v *model.HostVolume) error {
	if v.Policy == nil || len(v.Policy.BeforeBackup) == 0 {
		return nil
	}
	return rpc.Can(acl.Namespace, acl.AllocExec, acl.SubmitJob).Check(rpc.PrincipalOf(ctx), v.Namespace)
}

// withSettings applies the request's size and copy policy to a new volume. An existing volume keeps its settings, which only
// volumeSet changes.
func withSettings(ctx context.Context, v model.HostVolume, asked *model.HostVolume) (none model.HostVolume, err error) {
	switch {
	case v.CreateIndex != 0 && (cmp.Or(asked.SizeMB, v.SizeMB) != v.SizeMB || asked.Policy != nil && !asked.Policy.Equal(v.Policy)):
		return none, model.Errorf(model.CodeInvalid, "volume %q exists: change its size and its copies with steppe volume set", v.Name)
	case v.CreateIndex != 0:
		return v, nil
	case asked.SizeMB != 0 && !v.Managed():
		return none, model.Errorf(model.CodeInvalid, "volume %q: only a volume that Steppe makes can have a size", v.Name)
	}
	v.SizeMB, v.Policy = asked.SizeMB, copies.Change{}.Apply(asked.Policy)
	return v, cmp.Or(checkVolumeSettings(&v), mayRunCommand(ctx, &v))
}

// changedVolume returns a volume with a change applied, or the reason why the change is not possible.
func changedVolume(snap *state.Snapshot, v model.HostVolume, c copies.Change) (none model.HostVolume, err error) {
	if c.ChangesPolicy() {
		if job := snap.PolicyOwner(&v); job != nil {
			return none, model.Errorf(model.CodeConflict, "the volume block of job %q has the settings of volume %q: change them there", job.ID, v.Name)
		}
		v.Policy = c.Apply(v.Policy)
	}
	if c.SizeMB != nil {
		if why := sizeRefusal(&v, *c.SizeMB); why != "" {
			return none, model.Errorf(model.CodeInvalid, "%s", why)
		}
		if *c.SizeMB < v.SizeMB {
			return none, model.Errorf(model.CodeInvalid, "volume %q has %d MB, and cannot shrink", v.Name, v.SizeMB)
		}
		v.SizeMB = *c.SizeMB
	}
	if err := checkVolumeSettings(&v); err != nil {
		return none, err
	}
	if v.Policy.StandbyEvery() == 0 || !c.ChangesPolicy() {
		return v, nil
	}
	set := copies.Together(snap, &v)
	if set.Obstacle != "" {
		return none, model.Errorf(model.CodeInvalid, "no standby is possible: %s", set.Obstacle)
	}
	if u := set.Unfenced(); u != nil && v.Policy.AutoPromote {
		return none, model.Errorf(model.CodeInvalid, "auto_promote needs the fence, or a node that is only cut off would go on writing: "+
			`add disconnect { stop_on_client_after = "30s" } to group %q of job %q`, u.Group.Name, u.Job.ID)
	}
	return v, nil
}

// checkVolumeSettings refuses an invalid policy or size.
func checkVolumeSettings(v *model.HostVolume) error {
	for _, p := range copies.Check(v.Policy, v.SizeMB) {
		return model.Errorf(model.CodeInvalid, "volume %q: %s %s; %s", v.Name, p.Setting, p.Fault, p.Hint)
	}
	return nil
}

// sizeRefusal returns the reason why an existing volume cannot be given the requested size limit, or "" if it can.
func sizeRefusal(v *model.HostVolume, sizeMB int) string {
	if sizeMB == 0 || v.SizeMB > 0 {
		return ""
	}
	return fmt.Sprintf("volume %q is a directory, and only a new volume can have a size: "+
		"create one with steppe volume create -size, and fill it with steppe volume export and import", v.Name)
}

// checkGrowth asks a volume's node whether it has room for a larger size, because the size that is recorded never shrinks again. A node
// that does not answer cannot object.
func (h *Handlers) checkGrowth(ctx context.Context, snap *state.Snapshot, v model.HostVolume, sizeMB int) error {
	n := snap.Node(v.NodeID)
	if h.cfg.Node == nil || n == nil || sizeMB <= v.SizeMB {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, growthPatience)
	defer cancel()
	v.SizeMB = sizeMB
	_, err := msg.ClientVolume.Call(ctx, h.cfg.Node(v.NodeID), &msg.ClientVolumeRequest{Volume: v, CheckSize: true})
	if model.CodeOf(err) == model.CodeInvalid {
		return err
	}
	return nil
}

// checkSizes refuses a job that sets a size which an existing volume cannot have.
func (h *Handlers) checkSizes(ctx context.Context, snap *state.Snapshot, job *model.Job) error {
	for _, g := range job.TaskGroups {
		for _, r := range g.VolumeRequests() {
			if r.IsCSI() || r.SizeMB == 0 {
				continue
			}
			for _, v := range snap.VolumesNamed(job.Namespace, r.SourceFor(0)) {
				if why := sizeRefusal(v, r.SizeMB); why != "" {
					return model.Errorf(model.CodeInvalid, "group %q: %s", g.Name, why)
				}
				if err := h.checkGrowth(ctx, snap, *v, r.SizeMB); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
