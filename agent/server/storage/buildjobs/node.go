package buildjobs

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// maxBases bounds the bases in a record. A build with more is never taken as up to date.
const maxBases = 16

// buildOf returns the build that an allocation runs, or nil. A user can write any job, but not at the index of a build's.
func buildOf(snap *state.Snapshot, a *model.Allocation) *builds.Build {
	_, id, _ := strings.Cut(a.JobID, "-")
	if b := snap.Build(a.Namespace, id); b != nil && b.JobID() == a.JobID && a.Job != nil && a.Job.JobModifyIndex == b.JobIndex {
		return b
	}
	return nil
}

// running returns the build about which its node calls.
func (h *Handlers) running(ctx context.Context, call *msg.BuildCall) (*state.Snapshot, *builds.Build, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, nil, err
	}
	a, err := identity.LiveAlloc(snap, call.NodeProof, call.AllocID)
	if err != nil {
		return nil, nil, err
	}
	b := buildOf(snap, a)
	if b == nil || b.Status != builds.Running || b.AllocID != a.ID {
		return nil, nil, model.Errorf(model.CodeConflict, "allocation %.8s runs no build", a.ID)
	}
	return snap, b, nil
}

func (h *Handlers) begin(ctx context.Context, call *msg.BuildCall) (*msg.BuildSetup, error) {
	snap, b, err := h.running(ctx, call)
	if err != nil {
		return nil, err
	}
	index := snap.NamespaceIndex(b.Namespace)
	out := &msg.BuildSetup{Build: b, Tenant: fmt.Sprint(b.Namespace, "/", index), NamespaceIndex: index}
	if c := snap.ClusterMetadata(); c != nil { // a machine may move to another cluster with its cache
		out.Tenant += "/" + c.ClusterID
	}
	if services := snap.ServiceNetwork(); services != nil {
		out.Ranges = append(out.Ranges, services.Range)
	}
	if mesh := snap.MeshConfig(); mesh != nil {
		out.Ranges = append(out.Ranges, mesh.Range)
	}
	out.Machines = snap.MachineAddresses(h.Servers())
	return out, nil
}

func (h *Handlers) base(ctx context.Context, r *msg.BuildBaseRequest) (*msg.BuildBaseResponse, error) {
	snap, b, err := h.running(ctx, &r.BuildCall)
	if err != nil {
		return nil, err
	}
	ns, img := snap.Namespace(b.Namespace), imageNamed(snap, b, r.Name)
	task := &model.Task{Driver: footprint.Container, Config: map[string]any{"image": r.Name}}
	if why := cmp.Or(ns.ImageViolation(task), ns.HeldImageViolation(snap.Image(img.Key()))); why != "" {
		return nil, model.Errorf(model.CodeDenied, "namespace %q: %s", b.Namespace, why)
	}
	if img.Digest == "" {
		login, err := h.Login(ctx, r.Name)
		if err != nil {
			return nil, err
		}
		return &msg.BuildBaseResponse{Login: *login}, nil
	}
	if r.Deliver {
		err = h.Images.Lend(ctx, snap.Node(r.NodeID), img)
	}
	return &msg.BuildBaseResponse{Digest: img.Digest}, err
}

func (h *Handlers) finish(ctx context.Context, r *msg.BuildFinishRequest) (*msg.BuildResponse, error) {
	snap, b, err := h.running(ctx, &r.BuildCall)
	if err != nil {
		return nil, err
	}
	if r.Image == nil {
		return h.put(ctx, *b, builds.Failed, r.Failure)
	}
	switch err := h.Images.RecordBuilt(ctx, snap.Node(r.NodeID), *r.Image, b); {
	case model.CodeOf(err) == model.CodeConflict:
		return h.put(ctx, *b, builds.Failed, err.Error())
	case err != nil:
		return nil, err
	}
	done := *b
	done.Digest = r.Image.Image.Digest
	done.Bases = r.Bases[:min(len(r.Bases), maxBases)]
	if r.Downloaded || len(r.Bases) > maxBases {
		done.Key = ""
	}
	return h.put(ctx, done, builds.Complete, warning(h.Store.Snapshot(), &done))
}

// warning says what could keep a complete build's image from starting.
func warning(snap *state.Snapshot, b *builds.Build) string {
	if problem := imageNamed(snap, b, b.Digest).Problem; problem != "" {
		return "only one node holds the image so far: " + problem
	}
	if ns := snap.Namespace(b.Namespace); ns != nil {
		if n := seq.Find(snap.NodesByPool(ns.Pool()), func(n *model.Node) bool { return n.Attributes[attrArch] != b.Arch }); n != nil {
			return fmt.Sprintf("this image runs only on %s nodes: constrain its jobs to ${attr.cpu.arch} = %[1]s, or also build it with -arch %s",
				b.Arch, n.Attributes[attrArch])
		}
	}
	return ""
}
