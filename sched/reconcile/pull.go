package reconcile

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// maxPullNodes limits how many nodes pre-pull the images of one group. Further nodes pull when their instance
// starts, and by then the image is known to exist.
const maxPullNodes = 32

// NewImages lists the tasks of a group whose image may differ from the one that an allocation runs.
// Nodes may refuse an image that they have run before if the namespace has rules on containers (checked) or the task a user
// namespace, so it then counts as new.
func NewImages(g *model.TaskGroup, a *model.Allocation, checked bool) []*model.Task {
	had := map[string]string{}
	if old := Find(a.Job, a.TaskGroup); old != nil {
		for _, t := range old.Tasks {
			had[t.Name], _ = t.Config["image"].(string)
		}
	}
	return slices.DeleteFunc(PulledTasks(g), func(t *model.Task) bool {
		image, _ := t.Config["image"].(string)
		same, mayBeRefused := image == had[t.Name] && !strings.Contains(image, "${"), checked || tenancy.AsksUserNamespace(t)
		return same && !mayBeRefused
	})
}

// PulledTasks lists the tasks of a group whose image a node has to pull. An image that a task loads from its own files is not pulled.
func PulledTasks(g *model.TaskGroup) []*model.Task {
	return seq.Select(g.Tasks, func(t *model.Task) bool {
		image, _ := t.Config["image"].(string)
		return image != "" && t.Config["load"] == nil
	})
}

// pullNodes returns the nodes that pre-pull a group's new images before its update begins: those of the running
// instances, where replacements are likely to go, or else one node that is feasible for the new version.
func (r *reconciler) pullNodes(g *model.TaskGroup, allocs []*model.Allocation) []string {
	var nodes []string
	needed := false
	for _, a := range allocs {
		if a.Terminal() || a.ClientStatus != model.ClientRunning || !r.outdated(a) || len(NewImages(g, a, r.in.ChecksImages)) == 0 {
			continue
		}
		needed = true
		n := r.in.Node(a.NodeID)
		if n != nil && n.Ready() && n.DiskProblem() == "" && !slices.Contains(nodes, n.ID) && r.in.InPlace(a, r.in.Job, g) {
			nodes = append(nodes, n.ID)
		}
		if len(nodes) == maxPullNodes {
			break
		}
	}
	if needed && len(nodes) == 0 {
		nodes = r.in.Targets(r.in.Job, g)
		nodes = nodes[:min(len(nodes), 1)]
	}
	return nodes
}

// awaitImages makes each group of a new deployment wait until its new images are pulled.
func (r *reconciler) awaitImages(byGroup map[string][]*model.Allocation) {
	for _, g := range r.in.Job.TaskGroups {
		if s := r.deployment.TaskGroups[g.Name]; s != nil {
			s.PullOn = r.pullNodes(g, byGroup[g.Name])
		}
	}
	r.deployment.StatusDescription = r.deployment.Describe()
}

// pulling reports whether the group's update is waiting for its new images to be pulled.
func (r *rollout) pulling() bool {
	return r.in.Pulls && r.deployment.Active() && r.deployment.TaskGroups[r.group.Name].Pulling()
}
