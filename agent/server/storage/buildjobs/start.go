package buildjobs

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

const (
	attrArch = "cpu.arch"
	maxText  = 255
	// maxNames limits the names of a namespace's built images.
	maxNames = 200
	// maxNamesWithDeleted is above the number of apps that fit into a trash.
	maxNamesWithDeleted = 5000

	// Unless its author chooses, a build gets three quarters of a node's free memory, between usualLeastMB and usualMostMB.
	leastMB      = 64
	usualLeastMB = 256
	usualMostMB  = 4096
	// cpuWeight is a fifth of a task's default.
	cpuWeight = 20
)

var nameForm = lazy.Regexp(`^[A-Za-z0-9.-]+(:\d+)?(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)+:\w[\w.-]{0,127}$`)

var onLoopback = lazy.Regexp(`^(localhost|127(\.\d+){3})[:/]`)

// Start begins a build with the rights of the context's principal, who must be allowed to submit jobs to the namespace.
func (h *Handlers) Start(ctx context.Context, req *msg.BuildStartRequest) (*msg.BuildResponse, error) {
	unlock, err := h.starting.Lock(ctx, req.RequestNamespace())
	if err != nil {
		return nil, err
	}
	defer unlock()
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	ns, r := snap.Namespace(req.RequestNamespace()), &req.Build
	if ns == nil {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q not found", req.RequestNamespace())
	}
	if err := cmp.Or(check(ns, r), checkRoom(snap, ns, r), checkApp(ctx, snap, ns, r)); err != nil {
		return nil, err
	}
	if rpc.PrincipalOf(ctx).UndoableOnly() && !images.IsOfApp(r.Name) {
		return nil, rpc.Irreversible("building an image by a name of its own, which earlier images and registries lose to it,")
	}
	earlier := slices.SortedFunc(snap.Builds(state.Range{Namespace: ns.Name}), func(a, b *builds.Build) int {
		return cmp.Compare(b.CreateIndex, a.CreateIndex)
	})
	ctx = context.WithoutCancel(ctx) // a job must not be left without its record
	for _, b := range seq.Select(earlier, func(b *builds.Build) bool { return !b.Ended() && sameImage(b, r) }) {
		if _, err := h.put(ctx, *b, builds.Cancelled, "it gave way to a newer build of "+r.Name); err != nil && model.CodeOf(err) != model.CodeConflict {
			return nil, err
		}
	}
	snap = h.Store.Snapshot()
	if done := seq.Find(slices.Values(earlier), func(b *builds.Build) bool { return upToDate(snap, b, r) }); done != nil {
		return &msg.BuildResponse{Build: done}, nil
	}
	node, err := preferredNode(snap, ns, r, earlier)
	if err := cmp.Or(err, checkBytes(snap, ns, h.Store.Limits.Region)); err != nil {
		return nil, err
	}
	b := builds.Build{
		Namespace: ns.Name, Name: r.Name, Key: r.Key, Push: r.Push, Arch: r.Arch, By: rpc.PrincipalOf(ctx).Name,
		MemoryMB: cmp.Or(r.MemoryMB, h.usualMemory(snap, ns, node)),
	}
	for b.ID == "" || snap.Build(ns.Name, b.ID) != nil {
		b.ID = proposal.RandomID()[:8]
	}
	author := *rpc.PrincipalOf(ctx)
	author.App = "" // a build's job belongs to no app
	registered, err := h.Admit(rpc.WithPrincipal(ctx, &author), &msg.JobRegisterRequest{Job: jobOf(ns, &b, node), EnforceIndex: true})
	if err != nil {
		return nil, err
	}
	b.JobIndex = registered.JobModifyIndex
	return h.put(ctx, b, builds.Pending, "")
}

func check(ns *tenancy.Namespace, r *builds.Request) error {
	name := images.Canonical(r.Name)
	switch {
	case max(len(r.Name), len(r.Key), len(r.Arch)) > maxText:
		return model.Errorf(model.CodeInvalid, "the name, key and architecture of a build have at most %d bytes each", maxText)
	case !nameForm().MatchString(name):
		return model.Errorf(model.CodeInvalid, "%q cannot be the name of an image: write it in lower case, as in web, web:v2 or registry.example.com/team/web",
			r.Name)
	case r.Push && onLoopback().MatchString(name):
		return model.Errorf(model.CodeInvalid,
			"a build has its own network, and cannot push to the node's loopback: name the registry by its machine's address")
	case r.MemoryMB != 0 && r.MemoryMB < leastMB:
		return model.Errorf(model.CodeInvalid, "a build needs at least %d MB of memory", leastMB)
	case ns.Capabilities != nil && len(ns.Capabilities.Registries) > 0 && !r.Push && !strings.HasPrefix(name, "localhost/"):
		// Otherwise any content could pass for an image of an allowed registry.
		return model.Errorf(model.CodeDenied, `namespace %q runs only images of its registries (%s): send the image to one with -push, `+
			`or call it localhost/NAME and have an operator add "localhost" to the list`, ns.Name, strings.Join(ns.Capabilities.Registries, ", "))
	}
	return nil
}

// checkApp keeps a repository from replacing the image of another app.
func checkApp(ctx context.Context, snap *state.Snapshot, ns *tenancy.Namespace, r *builds.Request) error {
	return identity.CheckApp(snap, rpc.PrincipalOf(ctx), ns.Name, "the image "+r.Name, func(job *model.Job) bool {
		return slices.ContainsFunc(apps.Units(job), func(u apps.Unit) bool {
			return u.Task.Config["builder"] != true && images.Canonical(u.Image()) == images.Canonical(r.Name)
		})
	})
}

func checkRoom(snap *state.Snapshot, ns *tenancy.Namespace, r *builds.Request) error {
	active := slices.Collect(seq.Filter(snap.Builds(state.Range{Namespace: ns.Name}), func(b *builds.Build) bool { return !b.Ended() && !sameImage(b, r) }))
	if len(active) >= builds.MaxActive {
		return model.Errorf(model.CodeConflict, "namespace %q has %d builds in progress: wait for one, or end it with steppe build cancel",
			ns.Name, len(active))
	}
	return checkNames(snap, ns.Name, r)
}

// checkNames limits the names of a namespace's built images. The images of deleted apps count only toward a far higher limit.
func checkNames(snap *state.Snapshot, namespace string, r *builds.Request) error {
	var names []string
	for img := range snap.Images() {
		if img.Namespace == namespace && img.Pushed == nil {
			names = append(names, img.PresentNames()...)
		}
	}
	if len(names) < maxNames || slices.Contains(names, images.Canonical(r.Name)) {
		return nil
	}
	live := map[string]bool{}
	for job := range snap.JobsIn(namespace) {
		for name := range images.AppNames(job) {
			live[name] = true
		}
	}
	counted := seq.Select(names, func(name string) bool { return live[name] || !images.IsOfApp(name) })
	if len(counted) >= maxNames || len(names) >= maxNamesWithDeleted {
		return model.Errorf(model.CodeConflict, "namespace %q has %d built images: remove some with steppe image delete", namespace, len(names))
	}
	return nil
}

// checkBytes refuses a build while the namespace's images take all the room that they may.
func checkBytes(snap *state.Snapshot, ns *tenancy.Namespace, region string) error {
	if room, full := imagestore.Room(snap, ns, region); room < 0 {
		return full
	}
	return nil
}

func sameImage(b *builds.Build, r *builds.Request) bool {
	return images.Canonical(b.Name) == images.Canonical(r.Name) && (r.Arch == "" || b.Arch == "" || b.Arch == r.Arch)
}

// imageNamed returns the image of the cluster that a name now means to a build, or else an empty one.
func imageNamed(snap *state.Snapshot, b *builds.Build, name string) *images.Image {
	return cmp.Or(images.Resolve(snap.Images(), images.Canonical(name), images.NextJob(b.Namespace), b.Arch), &images.Image{})
}

// upToDate reports whether a build has already made what a request would.
func upToDate(snap *state.Snapshot, b *builds.Build, r *builds.Request) bool {
	if b.Status != builds.Complete || r.Push || r.Key == "" || b.Key != r.Key || !sameImage(b, r) {
		return false
	}
	img := imageNamed(snap, b, b.Name)
	moved := func(base builds.Base) bool { return imageNamed(snap, b, base.Name).Digest != base.Digest }
	return img.Digest == b.Digest && imagestore.Available(snap, img) && !slices.ContainsFunc(b.Bases, moved)
}

// freeMemory counts the memory of builds as free, so that a limit does not depend on which others happen to run.
func freeMemory(snap *state.Snapshot, n *model.Node) int {
	memory := standing.NewNodeRow(n, seq.Filter(snap.AllocsByNode(n.ID), func(a *model.Allocation) bool { return buildOf(snap, a) == nil })).Memory
	return int(memory.Total - memory.Reserved)
}

// preferredNode returns the node that has the cache of the name's last build, or else the one with the most free memory.
func preferredNode(snap *state.Snapshot, ns *tenancy.Namespace, r *builds.Request, earlier []*builds.Build) (best *model.Node, err error) {
	able := func(n *model.Node) bool {
		d := n.Drivers[footprint.Container]
		return n.Ready() && d != nil && d.Healthy && (r.Arch == "" || r.Arch == n.Attributes[attrArch])
	}
	repository := func(name string) string {
		name = images.Canonical(name)
		return name[:strings.LastIndexByte(name, ':')+1]
	}
	last := seq.Find(slices.Values(earlier), func(b *builds.Build) bool { return b.NodeID != "" && repository(b.Name) == repository(r.Name) })
	most := 0
	for n := range seq.Filter(snap.NodesByPool(ns.Pool()), able) {
		free := freeMemory(snap, n)
		if last != nil && n.ID == last.NodeID && free >= cmp.Or(r.MemoryMB, last.MemoryMB) {
			return n, nil
		}
		if best == nil || free > most {
			best, most = n, free
		}
	}
	if best == nil {
		return nil, model.Errorf(model.CodeConflict,
			"no node of the pool %q can build: that needs a ready %s that runs containers and this version of Steppe; "+
				"see steppe node list", ns.Pool(), strings.TrimSpace(r.Arch+" node"))
	}
	return best, nil
}

func (h *Handlers) usualMemory(snap *state.Snapshot, ns *tenancy.Namespace, n *model.Node) int {
	free, region := freeMemory(snap, n), h.Store.Limits.Region
	if quota := snap.Quota(ns.Quota); quota != nil && quota.Limit(region) != nil {
		limit, used := quota.Limit(region), fsm.QuotaUsage(snap, quota).Used[region].RegionLimit
		if limit.MemoryMB > 0 {
			free = min(free, limit.MemoryMB-used.MemoryMB)
		}
		if limit.MemoryMaxMB > 0 {
			free = min(free, limit.MemoryMaxMB-used.MemoryMaxMB)
		}
	}
	return min(max(free*3/4, usualLeastMB), usualMostMB)
}

// jobOf returns a build's job.
func jobOf(ns *tenancy.Namespace, b *builds.Build, preferred *model.Node) *model.Job {
	job := model.NewJob(model.JobTypeBatch)
	job.Namespace = b.Namespace
	job.ID = b.JobID()
	job.Priority = model.MinPriority
	job.Meta = map[string]string{alert.MetaAlerts: alert.Off}
	job.Affinities = []*model.Affinity{{LTarget: "${node.unique.id}", Operand: "=", RTarget: preferred.ID, Weight: 100}}
	job.Constraints = []*model.Constraint{{LTarget: "${attr." + attrArch + "}", Operand: "=", RTarget: preferred.Attributes[attrArch]}}
	g := model.NewTaskGroup(job)
	g.Name = builds.Task
	g.RestartPolicy.Attempts = 0
	g.ReschedulePolicy.Attempts = 0
	t := model.NewTask(g)
	t.Name = builds.Task
	t.Driver = footprint.Container
	t.Resources.CPU = cpuWeight
	t.Resources.MemoryMB = b.MemoryMB
	t.LogConfig.MaxFiles = 2
	// Raw sockets would get around the rules that keep a build from the cluster's services.
	t.Config = map[string]any{"image": b.Name, "builder": true, "cap_drop": []any{"net_raw"}}
	g.EphemeralDisk.SizeMB = 3 * t.LogConfig.MaxFiles * t.LogConfig.MaxFileSizeMB
	g.Tasks = []*model.Task{t}
	job.TaskGroups = []*model.TaskGroup{g}
	ns.DropRights(job)
	return job
}
