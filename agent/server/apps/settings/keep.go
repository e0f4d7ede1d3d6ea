package settings

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
)

// This file keeps a release from moving uploads and databases to the trash.

// maxAsked bounds the instances of one group that a release asks. They all run the same code.
const maxAsked = 32

// KeepData gives volumes to the data that a release's instances have outside of any. Where that takes a decision, it refuses a
// release that may stop.
func (h *Handlers) KeepData(ctx context.Context, c *releases.Change) (notes []string, err error) {
	if h.Written == nil || fsm.RequireNewest(c.Before) != nil {
		return nil, nil
	}
	mayStop := c.MayStopForData()
	asked := map[[2]string]int{}
	ending := seq.Select(c.Ending(), func(a *model.Allocation) bool {
		asked[[2]string{a.JobID, a.TaskGroup}]++
		return apps.KeepsWrittenFiles(a) && asked[[2]string{a.JobID, a.TaskGroup}] <= maxAsked
	})
	found, err := h.Written.OnNodesOf(ctx, c.Before, ending)
	found.Layers = seq.Select(found.Layers, func(l *apps.Layer) bool { return l.ID == "" })
	if err != nil && mayStop && len(found.Layers) == 0 {
		return nil, model.Errorf(model.CodeUnavailable, "nothing was changed, because it is unknown whether %s has data outside of its volumes: %v. Try again",
			c.App, err)
	}
	d := &draft{Handlers: h, snap: c.Before, namespace: c.Namespace, app: c.After.Target(c.Namespace, c.App)}
	for _, u := range apps.Units(d.app.Jobs...) {
		data := unkept(u, ending, found)
		why := d.whyNotKept(u, data)
		switch {
		case why == "":
			c.Kept = append(c.Kept, seq.Map(data, func(each apps.Data) releases.Kept { return d.keep(u, each) })...)
		case mayStop:
			return nil, d.errUnkept(u, data, why)
		}
	}
	return d.result.Notes, nil
}

// unkept returns the data of a service's ending instances for which its next version has no place.
func unkept(u apps.Unit, ending []*model.Allocation, found *apps.Written) (list []apps.Data) {
	provided := append(seq.SortedKeys(images.Mounts(u.Task)), apps.DisposablePaths(u.Task)...)
	for _, l := range found.Layers {
		i := slices.IndexFunc(ending, func(a *model.Allocation) bool { return a.ID == l.AllocID })
		if i < 0 || l.JobID != u.Job.ID || ending[i].TaskGroup != u.Group.Name || l.Task != u.Task.Name {
			continue
		}
		for _, data := range l.Data {
			if !apps.IsAmong(data.Path, provided) && !slices.Contains(provided, data.MountPoint()) {
				seq.AddOnce(&list, data)
			}
		}
	}
	slices.SortFunc(list, func(a, b apps.Data) int { return strings.Compare(a.Path, b.Path) })
	return list
}

// whyNotKept says why Steppe cannot choose volumes for a service's data, or returns "".
func (d *draft) whyNotKept(u apps.Unit, data []apps.Data) string {
	if len(data) == 0 {
		return ""
	}
	isOne := func(job *model.Job) bool {
		g := job.Group(u.Group.Name)
		if g == nil {
			return false
		}
		mayGrow := g.Autoscaled() && g.Scaling.Max > 1
		return g.Count == 1 && !job.OnEveryNode() && !mayGrow
	}
	hasOwnCanaries := u.Group.Order() != model.OrderAuto && u.Group.Update != nil && u.Group.Update.Canary > 0
	switch {
	case !isOne(u.Job) || !isOne(d.snap.Job(d.namespace, u.Job.ID)):
		return "each of several instances has its own"
	case hasOwnCanaries:
		return "its canary would start without them"
	case slices.ContainsFunc(data, func(each apps.Data) bool { return each.Kind == apps.DataAmongCode }):
		return "a volume there would hide what later images bring"
	}
	return ""
}

// keep chooses a new volume. One that exists has older files, which would hide the present ones.
func (d *draft) keep(u apps.Unit, data apps.Data) releases.Kept {
	first := apps.VolumeName(u.Job.ID, data.Path)
	if len(apps.Units(u.Job)) > 1 {
		first = apps.VolumeName(u.Job.ID+"-"+u.Group.Name+"-"+u.Task.Name, data.Path)
	}
	name := first
	for n := 2; len(d.snap.VolumesNamed(d.namespace, name)) > 0; n++ {
		name = fmt.Sprintf("%s-%d", first, n)
	}
	d.note("%s has data in %s, which is kept in the new volume %s. It stays on that volume's node.", d.app.Label(u), data.Path, name)
	return releases.Kept{Data: data, Job: u.Job.ID, Group: u.Group.Name, Task: u.Task.Name, Volume: name, SizeMB: d.sizeUnderQuota(name)}
}

func (d *draft) errUnkept(u apps.Unit, data []apps.Data, why string) error {
	target := d.app.App
	if len(apps.Units(d.app.Jobs...)) > 1 {
		target += "/" + d.app.Label(u)
	}
	command := func(option string) string {
		words := seq.Map(data, func(each apps.Data) string { return option + " " + hint.Word(each.Path) })
		return "steppe set " + hint.InNamespace(d.namespace, target) + " " + strings.Join(words, " ")
	}
	keep := "To keep them in volumes: " + command("-volume")
	if i := slices.IndexFunc(data, func(each apps.Data) bool { return !each.CanBeVolume() }); i >= 0 {
		keep = fmt.Sprintf("To keep those in %s, move them to a directory of their own with steppe exec, and then deploy code that uses it", data[i].Path)
	}
	paths := seq.Map(data, func(each apps.Data) string { return each.Path })
	return conflict("nothing was changed, because %s has uploads or a database in %s, outside of any volume, and %s.\n"+
		"%s\nIf they may end with each instance: %s",
		target, strings.Join(paths, ", "), why, keep, command("-disposable"))
}

// dispose adds a path to those whose files may end with each instance.
func (d *draft) dispose(units []apps.Unit, name string) error {
	if !path.IsAbs(name) || strings.ContainsFunc(name, func(r rune) bool { return r == ',' || isUnusual(r) }) {
		return invalid("%.80q cannot be disposable: write a path in the container, such as /app/thumbnails", name)
	}
	name = path.Clean(name)
	for _, u := range units {
		paths := apps.DisposablePaths(u.Task)
		seq.AddOnce(&paths, name)
		u.Set(apps.KindDisposable, strings.Join(paths, ","))
		d.markScope(u, apps.KindDisposable, "")
	}
	d.because("%s disposable", name)
	return nil
}
