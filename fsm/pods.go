package fsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

//msgp:ignore binder

// maxPodServices bounds AllocPod.Services. It is more than a node's report may have, so that the allocation's description
// tells of the excess.
const maxPodServices = 513

// binder derives the rows of Kubernetes Services, and which pods each one leads to.
type binder struct {
	tx   *tx
	pods map[*model.Job]*kube.Pods
	// refusal is the first port or address that a Service was denied. It fails a write, but not an upgrade or a restore.
	refusal error
}

// deriveBindings follows a command's changes to objects and allocations. It runs after every command.
func (x *tx) deriveBindings(changes []state.Change) error {
	if x.TableIndex(state.TableObjects) == 0 || !x.follows(podsAreBound) {
		return nil
	}
	b := &binder{tx: x}
	var jobs []*model.Job
	for i := range changes {
		switch c := &changes[i]; c.Table {
		case state.TableObjects:
			b.followObject(state.Rows[kube.Object](c))
			x.followClaimHolders(state.Rows[kube.Object](c))
		case state.TableVolumes:
			v := cmp.Or(state.Rows[model.HostVolume](c))
			x.dropCondemnedClaim(v.Namespace, v.Name)
		case state.TableAllocs:
			b.followAlloc(state.Rows[model.Allocation](c))
			x.followClaimants(state.Rows[model.Allocation](c))
		case state.TableJobs:
			if before, after := state.Rows[model.Job](c); after != nil && (before == nil || before.Version != after.Version) {
				jobs = append(jobs, after)
			}
		}
	}
	for _, job := range jobs { // last, because it would accept a written Service that has to be refused
		x.yieldPorts(job)
	}
	return b.refusal
}

// bindAll derives everything anew, for a state that is from before pods were bound, or was merged from two.
func (x *tx) bindAll() {
	b := &binder{tx: x}
	for _, o := range slices.Collect(x.ObjectsOfKind("", "Service", "")) {
		b.deriveService(o.Key.Namespace, o.Key.Name)
	}
	for _, a := range slices.Collect(x.Allocs(state.Range{})) {
		b.bind(a)
	}
	for _, o := range slices.Collect(x.DeletedObjects()) {
		x.dropEndedPod(o.Key)
	}
}

func (b *binder) followObject(before, after *kube.Object) {
	key := cmp.Or(after, before).Key
	for _, name := range slices.Compact([]string{before.ServiceName(), after.ServiceName()}) {
		if name == "" {
			continue
		}
		if b.tx.ServiceNetwork() == nil { // a leader with a range of its own has set it at its start
			b.tx.Put(&model.ServiceNetwork{Range: model.DefaultServiceRange})
		}
		b.deriveService(key.Namespace, name)
	}
	switch {
	case after == nil && key.Group == kube.Apps && key.Kind == "StatefulSet":
		b.tx.keepClaimLabels(before)
	case after == nil:
	case after.Ending != nil:
		b.tx.dropEndedPod(key)
	case after.Job != "":
		for _, a := range slices.Collect(b.tx.AllocsByJob(key.Namespace, after.Job)) {
			b.bind(a)
		}
	}
}

func (b *binder) followAlloc(before, after *model.Allocation) {
	switch a := cmp.Or(after, before); {
	case after == nil || after.ClientTerminal():
		if a.Pod != nil && a.Pod.Name != "" {
			b.tx.dropEndedPod(kube.Key{Namespace: a.Namespace, Kind: "Pod", Name: a.Pod.Name})
		}
	case before == nil, before.JobVersion != after.JobVersion,
		after.Pod != nil && (before.Pod != after.Pod || !slices.Equal(before.NetworkStatus.OwnAddresses(), after.NetworkStatus.OwnAddresses())):
		b.bind(b.tx.Alloc(a.ID))
	}
}

// describe returns an allocation's pod without its Services, or nil if the allocation is not that of a Kubernetes workload.
func (b *binder) describe(a *model.Allocation) *model.AllocPod {
	if a.Job == nil {
		return nil
	}
	row := b.tx.ObjectOfJob(a.Namespace, cmp.Or(a.Job.ParentID, a.JobID))
	if row == nil && (a.Pod == nil || !b.tx.follows(orphanedPodsStayBound)) {
		return nil
	}
	job := b.tx.Job(a.Namespace, a.JobID)
	if job == nil || job.CreateIndex != a.Job.CreateIndex {
		return nil
	}
	if row == nil { // Services still select an orphan by its labels
		return new(*a.Pod)
	}
	current := job.Version == a.JobVersion && job.ParentID == "" && row.Waiting == ""
	if a.Pod != nil && !current && row.Key.Kind != "Pod" { // its template may be gone
		return new(*a.Pod)
	}
	if b.pods[a.Job] == nil {
		seq.Put(&b.pods, a.Job, row.Pods(a.Job, current))
	}
	return new(b.pods[a.Job].Of(a))
}

// bind brings an allocation's pod up to date. The allocation may be nil.
func (b *binder) bind(a *model.Allocation) {
	if a == nil || a.Terminal() {
		return
	}
	pod := b.describe(a)
	if pod == nil {
		return
	}
	pod.Services, pod.Unlisted = nil, nil
	late, compiled := a.Job.Group(a.TaskGroup).BindsLate(), a.Job.ServiceNames()
	for s := range b.tx.KubeServices(a.Namespace) {
		ports := s.Bind(pod, a.NetworkStatus.OwnAddresses())
		if late || !slices.Contains(compiled, s.Name) {
			pod.Services = append(pod.Services, ports[:min(len(ports), maxPodServices-len(pod.Services))]...)
		} else if len(ports) == 0 {
			pod.Unlisted = append(pod.Unlisted, s.Name)
		}
	}
	if late {
		pod.Services = append(pod.Services, b.ownServices(a, pod)...)
	}
	b.tx.putPod(a, pod)
}

// ownServices returns the names that a pod has without a Service: that of its workload, or a StatefulSet's serviceName.
func (b *binder) ownServices(a *model.Allocation, pod *model.AllocPod) []model.PodService {
	own := &kube.Service{Name: cmp.Or(a.Job.ParentID, a.JobID)}
	stateful := a.Job.Group(a.TaskGroup).Stateful != nil && pod.Subdomain != ""
	switch {
	case stateful && b.tx.KubeService(a.Namespace, pod.Subdomain) == nil:
		own.Name, own.Traffic.Headless = pod.Subdomain, true
	case stateful && pod.Service(pod.Subdomain) != nil && !b.tx.MeshConfig().InUse() && pod.Subdomain != a.JobID:
		// Without the cluster's network a pod's name leads to the address of its ordinal, which several StatefulSets may share.
		ports := seq.Select(pod.Services, func(s model.PodService) bool { return s.Name == pod.Subdomain })
		return seq.Map(ports, func(s model.PodService) model.PodService {
			return model.PodService{Name: pod.Hostname + "." + s.Name, Port: s.Target, Target: s.Target, Traffic: model.ServiceTraffic{Unready: true}}
		})
	case len(pod.Services) > 0 || b.tx.KubeService(a.Namespace, own.Name) != nil:
		return nil
	}
	return own.AppendAll(nil, pod)
}

// putPod stores an allocation's pod if it has changed. ModifyTime stays, because it dates the last change of status.
func (x *tx) putPod(a *model.Allocation, pod *model.AllocPod) {
	if !pod.Equal(a.Pod) {
		next := *a
		next.Pod, next.ModifyIndex, next.AllocModifyIndex = pod, x.index, x.index
		x.Put(&next)
	}
}

// podChanged reports whether a pod is gone, or has been edited since the client read it.
func podChanged(snap *state.Snapshot, e kube.PodEdit) bool {
	a := snap.Alloc(e.AllocID)
	return a == nil || a.Namespace != e.Namespace || e.Grace == nil && a.Pod != nil && a.Pod.EditIndex != e.EditIndex
}

func (x *tx) editPod(e kube.PodEdit) error {
	a := x.Alloc(e.AllocID)
	now := cmp.Or(a.Pod, (&binder{tx: x}).describe(a))
	if now == nil {
		return model.Errorf(model.CodeInvalid, "job %q is no Kubernetes workload: the labels of its pods are the meta in its job file", a.JobID)
	}
	pod := *now
	switch {
	case e.Grace != nil:
		pod.Grace = e.Grace
	case e.Status != nil:
		pod.Status, pod.Conditions, pod.EditIndex = *e.Status, kube.TrueConditions([]byte(*e.Status)), x.index
	default:
		inMeta := seq.Filter(maps.Keys(now.Labels), func(key string) bool {
			_, has := a.Job.Meta[key]
			return has
		})
		pod.Removed = kube.Missing(slices.AppendSeq(slices.Clone(now.Removed), inMeta), e.Labels)
		pod.Labels, pod.Annotations, pod.EditIndex = e.Labels, e.Annotations, x.index
	}
	x.putPod(a, &pod)
	return nil
}

// endingPod returns the row that stands for a deleted Pod until its processes have ended and its finalizers are gone.
func (x *tx) endingPod(ref kube.Ref) *kube.Object {
	row := x.Object(ref.Key)
	if row == nil || ref.Ending == nil {
		return nil
	}
	next := *row
	next.Job, next.Waiting, next.Finalizers = "", "", ref.Ending.Finalizers
	next.Ending = &kube.Ending{Job: row.Job, Grace: ref.Ending.Grace}
	if row.Ending != nil {
		next.Ending.Job = row.Ending.Job
	}
	next.DeleteTime, next.ModifyIndex = cmp.Or(row.DeleteTime, x.time), x.index
	return &next
}

// dropEndedPod removes a deleted Pod that nothing holds any more. It went to the trash with its job.
func (x *tx) dropEndedPod(key kube.Key) {
	row := x.Object(key)
	if row == nil || row.Ending == nil || len(row.Finalizers) > 0 {
		return
	}
	runs := func(a *model.Allocation) bool { return a.Pod != nil && a.Pod.UID == row.UID && !a.ClientTerminal() }
	if row.Ending.Grace == 0 || !seq.Any(x.AllocsByJob(key.Namespace, row.Ending.Job), runs) {
		x.Delete(row)
	}
}

// keepClaimLabels moves the labels of a deleted StatefulSet's claims to their volumes, which outlive it.
func (x *tx) keepClaimLabels(set *kube.Object) {
	all := state.Range{Namespace: set.Key.Namespace}
	for _, v := range slices.Collect(x.Volumes(all)) {
		next := *v
		if next.ClaimLabels = set.ClaimLabels(v.Name); next.ClaimLabels != nil {
			x.Put(&next)
		}
	}
	for _, v := range slices.Collect(x.CSIVolumes(all)) {
		next := *v
		if next.ClaimLabels = set.ClaimLabels(v.ID); next.ClaimLabels != nil {
			x.Put(&next)
		}
	}
}
