package apps

import (
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// MetaRelease is the meta key of a job's release command.
const MetaRelease = "steppe.release"

// ReleaseCommand returns the shell command that runs in a job's new image before a release, or "".
func ReleaseCommand(job *model.Job) string { return job.Meta[MetaRelease] }

// Derive returns a batch job that runs a command once, with the image, variables and network access of a task. The command
// replaces the image's entrypoint too. The result is nil if the job has no such task.
func Derive(job *model.Job, group, task, id string, command []string) *model.Job {
	from, found := UnitOf(job.Copy(), group, task)
	if !found || len(command) == 0 {
		return nil
	}
	out := model.NewJob(model.JobTypeBatch)
	out.Region, out.Namespace, out.ID, out.Priority = job.Region, job.Namespace, id, job.Priority
	out.Datacenters, out.NodePool, out.Constraints = from.Job.Datacenters, job.NodePool, from.Job.Constraints
	out.Meta = map[string]string{MetaApp: NameOf(job)}
	maps.Copy(out.Meta, job.Meta)
	for _, key := range []string{model.MetaSet, model.MetaServices, MetaRelease, MetaDatabase} {
		delete(out.Meta, key)
	}
	out.ActsFor = &model.ActsFor{Job: job.ID}
	for t, s := range from.Group.EachService {
		if name, _ := job.ServiceName(from.Group, t, s); !slices.Contains(out.ActsFor.Services, name) {
			out.ActsFor.Services = append(out.ActsFor.Services, name)
		}
	}

	g := model.NewTaskGroup(out)
	g.Name, g.Meta, g.Constraints = group, from.Group.Meta, from.Group.Constraints
	g.Networks, g.NetworkPolicy, g.Uses = from.Group.Networks, from.Group.NetworkPolicy, from.Group.Uses
	g.RestartPolicy.Attempts, g.ReschedulePolicy.Attempts = 0, 0
	for _, n := range g.Networks {
		n.ReservedPorts, n.DynamicPorts, n.Hostname = nil, nil, ""
	}
	g.Volumes = shareVolumes(from)
	g.Tasks = []*model.Task{runOnce(from.Task, command)}
	out.TaskGroups = []*model.TaskGroup{g}
	out.Canonicalize()
	return out
}

// MetaOnce is the meta key that steppe run -once sets to "true".
const MetaOnce = "steppe.once"

// AtMostOnce reports whether a job is a release command, a cron job, one of its runs, or a container of steppe run -once. An instance
// of it that may have started is neither started again nor replaced, because it may have done a part of its work.
func AtMostOnce(job *model.Job) bool {
	return job != nil && (job.ActsFor != nil || job.Type == model.JobTypeBatch && job.Meta[MetaOnce] == "true")
}

// CutOff describes such an instance after it has become lost.
const CutOff = "It was cut off, and is not started again"

// runOnce changes a copy of a task so that it runs a command, and serves nothing.
func runOnce(t *model.Task, command []string) *model.Task {
	t.Lifecycle, t.Leader, t.RestartPolicy, t.ShutdownDelay = nil, false, nil, 0
	t.Services, t.ScalingPolicies, t.CSIPluginConfig, t.DispatchPayload = nil, nil, nil, nil
	t.PostStart, t.StartupCheck, t.PreStop, t.ImageCheck = nil, nil, nil, nil
	if t.PIDTarget() != "" {
		delete(t.Config, "pid_mode")
	}
	if t.Resources != nil {
		t.Resources.Networks = nil
	}
	for _, template := range t.Templates { // a changed secret must not run the command a second time
		template.ChangeMode, template.ChangeSignal, template.ChangeScript = "noop", "", nil
	}
	for _, key := range []string{"ports", "port_map", "hostname", "args", "interactive", "tty"} {
		delete(t.Config, key)
	}
	words := seq.Map(command, func(word string) any { return ConfigText(word) })
	seq.Put(&t.Config, "command", words[0])
	if len(words) > 1 {
		t.Config["args"] = words[1:]
	}
	if t.Config["image"] != nil {
		t.Config["entrypoint"] = []any{""}
	}
	return t
}

// ConfigText escapes a text for a driver's config, which nodes evaluate as a template.
func ConfigText(text string) string {
	return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(text)
}

// plainText undoes ConfigText.
func plainText(text string) string {
	return strings.NewReplacer("$${", "${", "%%{", "%{").Replace(text)
}

// CommandOf returns the command of a derived job.
func CommandOf(job *model.Job) []string {
	config := job.TaskGroups[0].Tasks[0].Config
	args, _ := config["args"].([]any)
	return seq.Map(append([]any{config["command"]}, args...), func(word any) string {
		text, _ := word.(string)
		return plainText(text)
	})
}

// UnsharedVolumes returns the labels of the volumes that a derived job does without, because only one instance may use them.
func UnsharedVolumes(g *model.TaskGroup) []string {
	return seq.Select(seq.SortedKeys(g.Volumes), func(label string) bool {
		v := g.Volumes[label]
		if v.IsCSI() && v.NFS == "" && v.AccessMode != model.AccessMultiNodeMultiWriter && v.AccessMode != model.AccessMultiNodeReader {
			return true
		}
		return v.PerAlloc || strings.HasSuffix(v.AccessMode, "single-writer")
	})
}

// shareVolumes takes the unshared volumes out of a copy of a task, and returns the others.
func shareVolumes(u Unit) map[string]*model.VolumeRequest {
	volumes := u.Group.Volumes
	for _, label := range UnsharedVolumes(u.Group) {
		delete(volumes, label)
	}
	for _, v := range volumes { // the service stays the owner of these settings
		v.Backup, v.BeforeBackup, v.MaxPause = nil, nil, 0
		v.Standby, v.StandbyInterval, v.AutoPromote = false, 0, false
	}
	u.Task.VolumeMounts = seq.Select(u.Task.VolumeMounts, func(m *model.VolumeMount) bool { return volumes[m.Volume] != nil })
	if paths, ok := u.Task.Config["volume_path"].([]any); ok {
		u.Task.Config["volume_path"] = slices.DeleteFunc(paths, func(item any) bool {
			block, _ := item.(map[string]any)
			label, _ := block["volume"].(string)
			return label != "" && volumes[label] == nil
		})
	}
	return volumes
}

// CronID returns the ID of a cron job that acts for a job.
func CronID(job, name string) string { return job + "-cron-" + name }

// FollowCron returns the version of a cron job for a new version of the job that it acts for, or nil if its task is gone.
func FollowCron(cron, service *model.Job) *model.Job {
	g := cron.TaskGroups[0]
	next := Derive(service, g.Name, g.Tasks[0].Name, cron.ID, CommandOf(cron))
	if next != nil {
		next.Periodic, next.Stop = cron.Periodic, cron.Stop
		next.TaskGroups[0].MaxRunDuration = g.MaxRunDuration
		EnvSourceOf(cron).Equip(next)
	}
	return next
}
