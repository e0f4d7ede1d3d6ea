package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/camel"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/timeline"
)

// maxNamed limits the changes that one event names.
const maxNamed = 8

// ofJob begins an event of a job. A launch counts as its parent, so that the runs of a schedule are folded.
func ofJob(kind string, job *model.Job) timeline.Event {
	id := cmp.Or(job.ParentID, job.ID)
	return timeline.Event{Kind: kind, Namespace: job.Namespace, App: apps.NameOf(job), Job: id, Subject: "job " + id}
}

func (d *deriver) ofJobID(kind, namespace, id string) timeline.Event {
	return ofJob(kind, cmp.Or(d.snap.Job(namespace, id), &model.Job{Namespace: namespace, ID: id}))
}

func (d *deriver) job(before, after *model.Job) {
	job := cmp.Or(after, before)
	if job.ParentID != "" && d.author == "" {
		return // the instances of a launch tell of it
	}
	e := ofJob(timeline.Change, job)
	if job.ParentID != "" && before != nil {
		e.Subject = "job " + job.ID
	}
	switch {
	case before == nil && job.ParentID != "":
		d.add(e, "was launched")
	case before == nil:
		d.add(d.inRelease(e), "was created"+imagesOf(after))
	case after == nil && d.author == "" && before.Status == model.JobStatusDead:
		d.add(e, "was removed, after it had ended")
	case after == nil:
		d.add(e, "was purged")
	case after.Stop && !before.Stop:
		d.add(e, "was stopped")
	case before.Stop && !after.Stop:
		d.add(d.inRelease(e), because("was started", strings.Join(differences(before, after), ", ")))
	case slices.Equal(before.TaskGroups, after.TaskGroups) && before.Version == after.Version:
		d.idle(e, before, after)
	default:
		d.newVersion(e, before, after)
	}
}

// inRelease gives an event the author of the release under way, for whom the leader writes the later stages.
func (d *deriver) inRelease(e timeline.Event) timeline.Event {
	if d.author != "" {
		return e
	}
	if r := d.releaseOf(e); r != nil && r.Failure == "" {
		e.Author = r.Author
	}
	return e
}

// releaseOf returns the release of an event's app that is under way, or nil.
func (d *deriver) releaseOf(e timeline.Event) *apps.Record {
	return seq.Find(slices.Values(d.snap.Releases(e.Namespace, e.App)), func(r *apps.Record) bool {
		return r.CreateTime <= d.time && (r.Status.Active() || d.time <= r.EndTime)
	})
}

func imagesOf(job *model.Job) string {
	images := seq.Select(seq.Map(apps.Units(job), apps.Unit.Image), func(image string) bool { return image != "" })
	if len(images) == 0 {
		return ""
	}
	return " with image " + strings.Join(seq.Abridge(slices.Compact(images), maxNamed), ", ")
}

func (d *deriver) idle(e timeline.Event, before, after *model.Job) {
	e.Kind = timeline.Scale
	if len(after.Idle) > len(before.Idle) {
		d.add(e, "was scaled to zero for lack of requests")
	} else if len(after.Idle) < len(before.Idle) {
		d.add(e, "woke up")
	}
}

func (d *deriver) newVersion(e timeline.Event, before, after *model.Job) {
	changes := differences(before, after)
	var scaled []string
	for _, g := range after.TaskGroups {
		if was := before.Group(g.Name); was != nil && was.Count != g.Count {
			scaled = append(scaled, fmt.Sprintf("%sfrom %d to %d", within(len(after.TaskGroups), "group "+g.Name), was.Count, g.Count))
			e.Reason = cmp.Or(d.reason, d.scalingMessage(after, g.Name))
		}
	}
	switch {
	case len(scaled) > 0 && len(scaled) == len(changes):
		e.Kind = timeline.Scale
		d.add(e, "scaled "+strings.Join(scaled, ", "))
	case before.Version != after.Version:
		d.add(d.inRelease(e), because(fmt.Sprintf("changed to version %d", after.Version), strings.Join(seq.Abridge(changes, maxNamed), ", ")))
	}
}

func (d *deriver) scalingMessage(job *model.Job, group string) string {
	if all := d.snap.ScalingEvents(job.Namespace, job.ID); all != nil {
		if e := seq.Find(slices.Values(all.Groups[group]), func(e *model.ScalingEvent) bool { return e.CreateIndex == d.index }); e != nil {
			return e.Message[:min(len(e.Message), maxText)]
		}
	}
	return ""
}

// within returns a name as a prefix, if it is needed to tell one of several things from the others.
func within(several int, name string) string {
	if several > 1 {
		return name + " "
	}
	return ""
}

// differences names what differs between two versions of a job.
func differences(before, after *model.Job) []string {
	diff := jobdiff.Of(before, after, false)
	out := named("", diff.Fields, diff.Objects)
	tasks := 0
	for _, g := range after.TaskGroups {
		tasks += len(g.Tasks)
	}
	for _, g := range diff.TaskGroups {
		if g.Type != jobdiff.Edited {
			out = append(out, "group "+g.Name+" "+strings.ToLower(g.Type))
			continue
		}
		out = append(out, named(within(len(after.TaskGroups), g.Name), g.Fields, g.Objects)...)
		for _, t := range g.Tasks {
			if t.Type != jobdiff.Edited {
				out = append(out, "task "+t.Name+" "+strings.ToLower(t.Type))
			} else {
				out = append(out, named(within(tasks, t.Name), t.Fields, t.Objects)...)
			}
		}
	}
	return slices.Compact(out)
}

// shown has the only fields whose values an event tells, by their names in job files. Any other could hold a secret.
var shown = map[string]string{
	"image": "image", "Count": "count", "CPU": "cpu", "Cores": "cores", "MemoryMB": "memory", "MemoryMaxMB": "memory_max",
	"Priority": "priority", "NodePool": "node_pool", "Driver": "driver",
	"CPULimit": "cpu_limit", "DiskMBps": "disk_mbps", "NetworkMbits": "network_mbits",
}

func named(prefix string, fields []*jobdiff.Field, objects []*jobdiff.Object) (out []string) {
	for _, f := range fields {
		block, key, _ := strings.Cut(strings.TrimSuffix(f.Name, "]"), "[")
		switch {
		case f.Name == "Stop" || strings.HasPrefix(key, "steppe."):
		case shown[f.Name] != "":
			out = append(out, fmt.Sprintf("%s%s %s -> %s", prefix, shown[f.Name], cmp.Or(f.Old, "none"), cmp.Or(f.New, "none")))
		case block == "Env" || block == "Meta":
			out = append(out, prefix+camel.Words(block)+" "+key)
		default:
			out = append(out, prefix+camel.Words(block))
		}
	}
	for _, o := range objects {
		switch o.Name {
		case "Config", "Resources":
			out = append(out, named(prefix, o.Fields, o.Objects)...)
		case "Setting": // it only marks a value that has changed elsewhere
		default:
			block, _, _ := strings.Cut(o.Name, "[")
			out = append(out, prefix+camel.Words(block))
		}
	}
	return out
}

func (d *deriver) deployment(before, after *model.Deployment) {
	if before == nil || after == nil {
		return // the job's new version tells of the beginning
	}
	promoted := len(after.UnpromotedGroups()) < len(before.UnpromotedGroups())
	if !promoted && before.Status == after.Status {
		return
	}
	e := d.ofJobID(timeline.Rollout, after.Namespace, after.JobID)
	e.Subject = fmt.Sprintf("the rollout of %s, version %d,", after.JobID, after.JobVersion)
	if promoted && d.author != "" {
		d.add(e, "had its canaries promoted")
	}
	switch after.Status {
	case before.Status:
	case model.DeploymentFailed:
		d.problem(e, "failed"+strings.TrimPrefix(after.StatusDescription, "Failed"))
	case model.DeploymentSuccessful:
		if d.releaseOf(e) == nil { // otherwise the release tells of it
			d.add(e, "succeeded")
		}
	case model.DeploymentPaused:
		d.add(e, "was paused")
	case model.DeploymentRunning:
		d.add(e, "was resumed")
	}
}

func (d *deriver) release(before, after *apps.Record) {
	// Records are also written for what ran before the first release, and when an app goes to the trash or comes back.
	if after == nil || before == nil && !after.Status.Active() || before != nil && before.Status == after.Status {
		return
	}
	e := timeline.Event{Kind: timeline.Release, Namespace: after.Namespace, App: after.App, Subject: fmt.Sprintf("release %d of %s", after.Number, after.App)}
	switch {
	case before == nil:
		e.Author, e.Reason = cmp.Or(d.author, after.Author), after.Reason
		if after.Restores != 0 {
			d.add(e, fmt.Sprintf("began, to roll back to release %d", after.Restores))
		} else {
			d.add(e, "began")
		}
		last := len(d.events) - 1 // its record is written after its jobs
		d.events = slices.Insert(d.events[:last], 0, d.events[last])
	case after.Status == apps.Live:
		d.add(e, "went live")
	case after.Status == apps.TakingBack:
		d.problem(e, because("is being taken back", after.Failure))
	case after.Status == apps.Cancelled:
		d.add(e, "was cancelled")
	case after.Status == apps.Failed && before.Status == apps.TakingBack:
		d.add(e, "was taken back")
	case after.Status == apps.Failed:
		d.problem(e, because("failed", after.Failure))
	}
}
