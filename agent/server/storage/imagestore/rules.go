package imagestore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/images/signing"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxSiblings bounds how many instances are searched for the image that they run. If none of that many has reported
// one, they have all just been placed.
const maxSiblings = 32

func archOf(n *model.Node) string { return n.Attributes["cpu.arch"] }

func isReady(n *model.Node) bool { return n != nil && n.Status == model.NodeStatusReady }

// containerNodes returns the ready nodes that run containers.
func containerNodes(snap *state.Snapshot) []*model.Node {
	return slices.Collect(seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool {
		d := n.Drivers[footprint.Container]
		return isReady(n) && d != nil && d.Healthy
	}))
}

// latestPush returns the image of a task with force_pull if the cluster is its registry, or else nil. That is what the tag means now,
// unless the tag has been deleted.
func latestPush(snap *state.Snapshot, a *model.Allocation, t *model.Task, arch string) *images.Image {
	if t.Config["force_pull"] != true || t.Config["builder"] == true {
		return nil
	}
	ref := images.Canonical(images.Written(a.Job, a.Job.Group(a.TaskGroup), t))
	for _, job := range []*model.Job{images.NextJob(a.Namespace), a.Job} {
		if img := images.Resolve(snap.Images(), ref, job, arch); img != nil && img.ID != "" {
			return img
		}
	}
	return nil
}

// refOf is like images.Ref, except that force_pull does not pass a pushed image by.
func refOf(snap *state.Snapshot, a *model.Allocation, t *model.Task) string {
	g := a.Job.Group(a.TaskGroup)
	if latestPush(snap, a, t, "") != nil {
		return images.Canonical(images.Written(a.Job, g, t))
	}
	return images.Ref(a.Job, g, t)
}

// Digest returns the digest of the image that a task must run on a node, or "" if the node resolves the name itself. It prefers
// the digest that instances of the same job version run, then that of its release, then the loaded image that the version names,
// and after a revert the digest that ran before. With force_pull, only the latest push counts.
func Digest(snap *state.Snapshot, a *model.Allocation, t *model.Task, nodeID string) string {
	if t.Config["image"] == nil {
		return ""
	}
	if t.Config["force_pull"] == true {
		n := snap.Node(nodeID)
		if n == nil {
			return ""
		}
		return cmp.Or(latestPush(snap, a, t, archOf(n)), &images.Image{}).Digest
	}
	asked := 0
	for other := range snap.AllocsByJob(a.Namespace, a.JobID) {
		if other.JobVersion != a.JobVersion || other.TaskGroup != a.TaskGroup || other.Job != nil && other.Job.CreateIndex != a.Job.CreateIndex {
			continue
		}
		if ran := other.TaskStates[t.Name]; ran != nil && ran.Image != "" {
			return successorOf(snap, images.Ref(a.Job, a.Job.Group(a.TaskGroup), t), ran.Image, snap.Node(nodeID))
		}
		asked++
		if asked > maxSiblings {
			break
		}
	}
	digest := snap.ReleasedDigest(a.Job, images.Written(a.Job, a.Job.Group(a.TaskGroup), t))
	if digest != "" && a.Job.ActsFor != nil && a.Job.ParentID != "" { // a cron job's run is written when it starts, and the name may have moved
		return successorOf(snap, images.Ref(a.Job, a.Job.Group(a.TaskGroup), t), digest, snap.Node(nodeID))
	}
	if digest != "" && !isLoadedAs(snap.ImageIn(a.Namespace, digest), images.Ref(a.Job, a.Job.Group(a.TaskGroup), t)) {
		return digest
	}
	if n := snap.Node(nodeID); n != nil {
		if img := images.Resolve(snap.Images(), refOf(snap, a, t), a.Job, archOf(n)); img != nil {
			return img.Digest
		}
	}
	return revertedDigest(snap, a, t)
}

// isLoadedAs reports whether an image, which may be nil, is the cluster's under a name. A release pins such an image by that name, which
// respects the node's architecture. One that was pushed and is pulled by another name needs its digest.
func isLoadedAs(img *images.Image, ref string) bool {
	return img != nil && (ref == "" || images.IsDigest(ref) || slices.ContainsFunc(img.Names, func(n images.Name) bool { return n.Ref == ref }))
}

// revertedDigest returns the image of a registry that the newest earlier instance with the same tasks ran, if a's version is a revert.
func revertedDigest(snap *state.Snapshot, a *model.Allocation, t *model.Task) (digest string) {
	// Only a revert writes a version together with its deployment. The start of a stopped job is one too, but means the present images.
	reverts := func(d *model.Deployment) bool { return d.IsOf(a.Job) && d.CreateIndex == a.Job.JobModifyIndex }
	before := snap.JobVersion(a.Namespace, a.JobID, a.JobVersion-1)
	if before == nil || before.Stop || seq.Find(snap.DeploymentsByJob(a.Namespace, a.JobID), reverts) == nil {
		return ""
	}
	changed := map[uint64]bool{} // by version
	var newest uint64
	for other := range snap.AllocsByJob(a.Namespace, a.JobID) {
		ran := other.TaskStates[t.Name]
		candidate := other.TaskGroup == a.TaskGroup && other.CreateIndex >= max(newest, a.Job.CreateIndex)
		if !candidate || ran == nil || ran.Image == "" || snap.ImageIn(a.Namespace, ran.Image) != nil {
			continue
		}
		if _, known := changed[other.JobVersion]; !known {
			changed[other.JobVersion] = reconcile.Changed(other.Job, a.Job, a.TaskGroup)
		}
		if !changed[other.JobVersion] {
			digest, newest = ran.Image, other.CreateIndex
		}
	}
	return digest
}

// Trust returns what a node must demand of an allocation's images, or nil if its namespace demands no signatures.
func Trust(snap *state.Snapshot, a *model.Allocation) *images.Trust {
	rule := snap.Namespace(a.Namespace).SignedImages()
	if rule == nil {
		return nil
	}
	trust := &images.Trust{Keys: rule.Keys}
	g := a.Job.Group(a.TaskGroup)
	if g == nil {
		return trust
	}
	refs := slices.Collect(images.Refs(a.Job))
	for _, t := range g.Tasks {
		refs = append(refs, refOf(snap, a, t))
	}
	for _, d := range a.Debug {
		refs = append(refs, images.Ref(a.Job, g, d.Task))
	}
	named := func(name string) bool {
		return slices.ContainsFunc(refs, func(ref string) bool { return images.Matches(ref, name) })
	}
	for img := range snap.Images() {
		own := img.Namespace == a.Namespace && img.OrphanedAt == 0
		if !own || !named(img.Digest) && !slices.ContainsFunc(img.Names, func(n images.Name) bool { return named(n.Ref) }) {
			continue
		}
		if img.Pushed == nil && rule.TrustBuilds || isSigned(snap, img, rule.Keys) {
			trust.Digests = append(trust.Digests, img.Digest)
		}
	}
	slices.Sort(trust.Digests)
	return trust
}

// signaturesOf returns the signatures of an image that were pushed to its namespace.
func signaturesOf(snap *state.Snapshot, img *images.Image) (found []images.Signature) {
	for other := range snap.Images() {
		if other.Pushed != nil && other.OwnedBy(img.Namespace) {
			found = append(found, seq.Select(other.Pushed.Signatures, func(s images.Signature) bool { return slices.Contains(s.Digests, img.Digest) })...)
		}
	}
	return found
}

func isSigned(snap *state.Snapshot, img *images.Image, keys []string) bool {
	parsed := signing.ParseAll(keys)
	return slices.ContainsFunc(signaturesOf(snap, img), func(s images.Signature) bool { return signing.Signature(s).Signer(parsed) >= 0 })
}

// withSignatures returns a pushed image with its signatures in its own record, for a namespace or region that may not get theirs.
func withSignatures(snap *state.Snapshot, img *images.Image) *images.Image {
	if img.Pushed == nil {
		return img
	}
	out, signatures := *img, signaturesOf(snap, img)
	out.Pushed = &images.Pushed{MediaType: img.Pushed.MediaType, Signatures: signatures[:min(len(signatures), maxSignatures)]}
	return &out
}

// users returns, by key, the jobs that use each image loaded into the cluster. A job counts if one of its stored versions
// or releases names the image, or one of its instances ran it.
func users(snap *state.Snapshot) map[string]map[model.NamespacedID]bool {
	out := map[string]map[model.NamespacedID]bool{}
	add := func(img *images.Image, namespace, id string) {
		if img == nil {
			return
		}
		if out[img.Key()] == nil {
			out[img.Key()] = map[model.NamespacedID]bool{}
		}
		out[img.Key()][model.NamespacedID{Namespace: namespace, ID: id}] = true
	}
	all := slices.Values(slices.Collect(snap.Images()))
	addVersion := func(job *model.Job) {
		for img := range images.NamedBy(all, job) {
			add(img, job.Namespace, job.ID)
		}
	}
	for job := range snap.Jobs(state.Range{}) {
		for version := range snap.JobVersions(job.Namespace, job.ID) {
			addVersion(version)
		}
	}
	for release := range snap.AllReleases() {
		for _, part := range release.Parts {
			for _, digest := range part.Images {
				if release.Failure == "" {
					add(snap.ImageIn(release.Namespace, digest), release.Namespace, part.Job)
				}
			}
		}
	}
	for version := range snap.TrashedJobs() {
		addVersion(version)
	}
	for a := range snap.Allocs(state.Range{}) {
		for _, t := range a.TaskStates {
			if t.Image != "" {
				add(snap.ImageIn(a.Namespace, t.Image), a.Namespace, a.JobID)
			}
		}
	}
	return out
}

// IsSaved reports whether an image is stored at the current backup destination.
func IsSaved(snap *state.Snapshot, img *images.Image) bool {
	c := snap.BackupConfig()
	return c != nil && img.SavedTo == c.Destination.String()
}

// Remedy says how to replace an image that is lost.
func Remedy(img *images.Image) string {
	switch {
	case img.Pushed != nil:
		return "push or promote it again"
	case img.ID != "":
		return "promote it again"
	case img.Namespace == "":
		return "load the same archive again with steppe image load, or load a new build and run a new version of the job"
	case slices.ContainsFunc(img.Names, func(n images.Name) bool { return images.IsOfApp(n.Ref) }):
		return "deploy the app again, which builds a new one"
	}
	return "build it again with steppe build, and run a new version of the job"
}

func describe(img *images.Image) string {
	if img.Pushed != nil {
		return "the pushed image " + img.String()
	}
	if img.Namespace != "" {
		return "the built image " + img.String()
	}
	return "the loaded image " + img.String()
}

// unavailable returns a message, with advice, if no node could get an image while the nodes in lost are down. It returns "" if
// another node or the backups have the image.
func unavailable(snap *state.Snapshot, img *images.Image, lost []string) string {
	var down []string
	for _, id := range img.Holders {
		switch n := snap.Node(id); {
		case isReady(n) && !slices.Contains(lost, id):
			return ""
		case n != nil:
			down = append(down, n.Name)
		}
	}
	slices.Sort(down)
	switch {
	case IsSaved(snap, img):
		return ""
	case len(down) == 0:
		return fmt.Sprintf("%s is gone, because no node holds it and no backup has it: %s", describe(img), Remedy(img))
	}
	return fmt.Sprintf("%s is in no backup, and the nodes that hold it are down (%s): bring one back, or %s",
		describe(img), strings.Join(down, ", "), Remedy(img))
}

// Available reports whether a node could get an image now.
func Available(snap *state.Snapshot, img *images.Image) bool {
	return unavailable(snap, img, nil) == ""
}

func isLocal(ref string) bool {
	return strings.HasPrefix(ref, "localhost/") && !strings.Contains(ref, "${")
}

// Unrecorded returns the images of a job whose names show that they come from no registry, and that are not stored in the cluster either.
func Unrecorded(snap *state.Snapshot, job *model.Job) (refs []string) {
	for ref := range images.Refs(job) {
		if isLocal(ref) && images.Resolve(snap.Images(), ref, job, "") == nil && !slices.Contains(refs, ref) {
			refs = append(refs, ref)
		}
	}
	return refs
}

// Missing says which images of a job a node could not get if the nodes in lost were down, with the remedies.
func Missing(snap *state.Snapshot, job *model.Job, lost []string) (out []string) {
	for img := range images.NamedBy(snap.Images(), job) {
		if why := unavailable(snap, img, lost); why != "" && !slices.Contains(out, why) {
			out = append(out, why)
		}
	}
	for _, ref := range Unrecorded(snap, job) {
		out = append(out, fmt.Sprintf("the cluster does not hold the image %s, so only a node that has it already can start it: load it with steppe image load",
			ref))
	}
	return out
}
