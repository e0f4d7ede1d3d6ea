package apps

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Keep says that a job comes from its file, and which settings end all the same.
type Keep struct {
	model.KeepSettings
	ResetCounts bool
}

// Merge gives a valid job the settings of its present version, which may be nil, and returns notes on what stays and what ends.
//
// With keep, the job is a file, and a setting stays unless the file has changed its value. Without it, the job stays as it was
// sent, and a setting survives if its value is unchanged. A job that has settings was read from the servers, and keeps its own.
func Merge(job, now *model.Job, keep *Keep) (notes []string) {
	now = cmp.Or(now, &model.Job{})
	if len(job.Settings)+len(now.Settings) == 0 {
		return nil
	}
	sent := job.Copy()
	job.Settings = seq.Select(job.Settings, func(s *model.Setting) bool {
		_, found := UnitOf(job, s.Group, s.Task)
		return found
	})
	var kept []string
	ended := map[string][]string{} // by reason
	for _, s := range now.Settings {
		old, _ := UnitOf(now, s.Group, s.Task)
		if why := ending(s, old, sent, keep); why != "" {
			ended[why] = append(ended[why], Describe(s))
		} else if len(sent.Settings) == 0 {
			kept = append(kept, carry(*s, old, sent, job, keep != nil))
		}
	}
	for _, s := range dropVoid(job, now) {
		const why = "it has no such host or port any more"
		ended[why] = append(ended[why], Describe(s))
		kept = slices.DeleteFunc(kept, func(text string) bool { return text == Describe(s) })
	}
	if keep != nil {
		guardNewHosts(job, now)
	}
	Finish(job)
	if keep != nil && len(kept) > 0 && job.Meta[MetaProcess] == "" { // source code has no file that could disagree
		notes = append(notes, fmt.Sprintf("Job %q keeps what was set by command: %s.", job.ID, strings.Join(kept, ", ")))
	}
	for _, why := range seq.SortedKeys(ended) {
		notes = append(notes, fmt.Sprintf("Job %q loses its setting of %s: %s.", job.ID, strings.Join(ended[why], ", "), why))
	}
	return notes
}

// dropVoid ends the settings that a job has no place for, and returns them.
func dropVoid(job, now *model.Job) (void []*model.Setting) {
	for _, s := range slices.Clone(job.Settings) {
		u, _ := UnitOf(job, s.Group, s.Task)
		if (IsRule(s.Kind) || s.Kind == KindHealth) && u.get(s) == "" {
			u.Unset(s)
			void = append(void, s)
			if old, found := UnitOf(now, s.Group, s.Task); found && IsGuard(s.Kind) {
				u.KeepLogin(old, s.Name)
			}
		}
	}
	return void
}

// guardNewHosts keeps a file's new host from opening a service whose hosts were all closed by command.
func guardNewHosts(job, now *model.Job) {
	for _, s := range now.Settings {
		old, existed := UnitOf(now, s.Group, s.Task)
		if u, found := UnitOf(job, s.Group, s.Task); found && existed && IsGuard(s.Kind) && len(old.OpenHosts()) == 0 {
			u.KeepLogin(old, s.Name)
		}
	}
}

// ending says why a setting ends with the job that was sent, or returns "" if it stays.
func ending(s *model.Setting, old Unit, job *model.Job, keep *Keep) string {
	const differs = "the job was sent with another value"
	sent, found := UnitOf(job, s.Group, s.Task)
	if !found || old.Task == nil {
		return fmt.Sprintf("it has no task %q in group %q any more", s.Task, s.Group)
	}
	value := sent.get(s)
	variable := s.Kind == KindEnv || s.Kind == KindWithheld
	switch {
	case len(job.Settings) > 0:
		if sent.Setting(s.Kind, s.Name) == nil {
			return differs
		}
	case keep == nil:
		if value != old.get(s) || s.Secret && !slices.ContainsFunc(sent.Task.Templates, isGenerated) {
			return differs
		}
	case s.Kind == KindImage:
		return "a deploy brings the file's image"
	case s.Kind == KindCount && keep.ResetCounts:
		return "the counts are reset"
	case sent.Process() != "" && (variable || s.Kind == KindHealth): // the file of another platform only has defaults
	case variable && slices.Contains(keep.Except, s.Name):
		return "the files have a new value"
	case s.Kind == KindEnv && value == "" && (s.Secret || old.get(s) != ""): // moving a password out of the file must not lose it
	case s.Kind == KindVolume && (value == "" || IsImageVolume(sent.VolumeAt(s.Name))): // a VOLUME that comes or goes must not hide the data
	case value != s.File:
		return "the file has a new value"
	}
	return ""
}

// carry copies a setting and its value into a job, and describes it.
func carry(s model.Setting, old Unit, sent, job *model.Job, isFile bool) string {
	u, _ := UnitOf(job, s.Group, s.Task)
	if isFile {
		file, _ := UnitOf(sent, s.Group, s.Task)
		s.File = file.get(&s)
	}
	value := old.get(&s)
	job.Settings = append(job.Settings, &s)
	u.put(&s, value)
	switch {
	case slices.Contains([]string{KindCount, KindCPU, KindCPULimit, KindMemory}, s.Kind):
		set, _, _ := strings.Cut(value, " ")
		file, _, _ := strings.Cut(s.File, " ")
		return fmt.Sprintf("%s %s (the file has %s)", s.Kind, set, file)
	case value == "" && !s.Secret:
		return "no " + Describe(&s)
	case s.File != "" || u.isTemplated(s.Name):
		return Describe(&s) + " (instead of the file's)"
	}
	return Describe(&s)
}

// Finish must follow the changes of a job's settings.
func Finish(job *model.Job) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			Unit{job, g, t}.followSettings()
		}
	}
	job.Canonicalize()
}

// survivesRollback reports whether a setting is no part of a release's code and variables.
func survivesRollback(s *model.Setting) bool {
	switch s.Kind {
	case KindDomain, KindVolume, KindDisposable, KindCount, KindAutoscale, KindUses, KindOffer:
		return true
	}
	return IsRule(s.Kind) || comesFromOutside(s)
}

// comesFromOutside reports whether a variable follows a database or an env source, where its earlier values may be revoked.
func comesFromOutside(s *model.Setting) bool { return s.Database != "" || s.Sourced }

// WithAttachments returns an earlier version of a database with the present network policy, which lists the apps that are
// attached. It returns any other job as it is.
func WithAttachments(earlier, now *model.Job) *model.Job {
	if now.Meta[MetaDatabase] == "" {
		return earlier
	}
	job := earlier.Copy()
	for _, g := range now.Copy().TaskGroups {
		if target := job.Group(g.Name); target != nil {
			target.NetworkPolicy = g.NetworkPolicy
		}
	}
	return job
}

// RolledBack returns an earlier version of a job with the counts, autoscaling, domains, shared volumes, databases and sourced
// variables of the present one. It offers nothing that this has withdrawn.
func RolledBack(earlier, now *model.Job) *model.Job {
	job := WithAttachments(earlier, now).Copy()
	for _, s := range seq.Select(job.Settings, survivesRollback) {
		if u, found := UnitOf(job, s.Group, s.Task); found {
			u.Unset(s)
		}
	}
	for _, s := range seq.Select(now.Settings, survivesRollback) {
		old, _ := UnitOf(now, s.Group, s.Task)
		u, found := UnitOf(job, s.Group, s.Task)
		if found && old.Task != nil && comesFromOutside(s) {
			u.Adopt(old, s)
			u.Setting(s.Kind, s.Name).Own = s.Own
		} else if found && old.Task != nil {
			carry(*s, old, job, job, false)
		}
	}
	for _, g := range now.Copy().TaskGroups {
		if target := job.Group(g.Name); target != nil {
			target.Count, target.Scaling = g.Count, g.Scaling
			Unit{job, target, MainTask(target)}.matchHosts(Unit{now, g, MainTask(g)})
			hideLoginPorts(target, g)
		}
	}
	for _, g := range job.TaskGroups {
		for i, o := range g.Offers {
			g.Offers[i] = narrowed(o, now)
		}
	}
	Finish(job)
	return job
}

// WithPresentHosts returns an earlier version of a job with the hosts of the present one, and with whatever guards them now.
func WithPresentHosts(earlier, now *model.Job) *model.Job {
	job := earlier.Copy()
	for _, g := range now.Copy().TaskGroups {
		if target := job.Group(g.Name); target != nil {
			Unit{job, target, MainTask(target)}.matchHosts(Unit{now, g, MainTask(g)})
		}
	}
	return job
}

// guards lists the paths of a host that ask for a login, and those that admit only some addresses.
func (u Unit) guards(host string) (list []string) {
	for _, s := range u.Group.EachService {
		for _, r := range routesOf(s, host) {
			if r.BasicAuth != nil || r.ForwardAuth != nil {
				list = append(list, "login "+r.Path)
			}
			if r.Login != nil {
				list = append(list, "teammates "+r.Path+TeamRule(r.Login))
			}
			if r.Closed != "" || len(r.Allow) > 0 {
				list = append(list, "addresses "+r.Path)
			}
		}
	}
	return list
}

// matchHosts gives the unit the host names of another version. Those that it lacks, or would open to more people, come with
// their routes.
func (u Unit) matchHosts(other Unit) {
	had, ports := u.Hosts(), u.HTTPPorts()
	for _, host := range had {
		lacks := func(guard string) bool { return !slices.Contains(u.guards(host), guard) }
		if !slices.Contains(other.Hosts(), host) || slices.ContainsFunc(other.guards(host), lacks) {
			u.removeHost(host)
		} else {
			other.removeHost(host)
		}
	}
	for _, s := range other.Group.EachService {
		if len(s.Routes) == 0 {
			continue
		}
		port := ListensAt(other.Group, s.PortLabel)
		if len(ports) == 1 && !u.listensAt(port) { // the earlier code has another port
			port = ports[0]
		}
		target := u.serviceAt(port)
		target.Routes = append(target.Routes, s.Routes...)
	}
}

func (u Unit) listensAt(port string) bool {
	return u.Group.AnyService(func(s *model.Service) bool { return ListensAt(u.Group, s.PortLabel) == port })
}

// KeepUnchanged returns the request to keep a job's settings, except those for which its files have a new encrypted value.
// after has the variables that the files write, and before has the same ones as they are now.
func KeepUnchanged(job *model.Job, before, after []*model.Variable) *model.KeepSettings {
	keep := &model.KeepSettings{}
	for i, v := range after {
		if v.Namespace == job.Namespace && job.TemplatesContain(strconv.Quote(v.Path)) {
			changed := func(name string) bool { return v.Items[name] != before[i].Items[name] }
			keep.Except = append(keep.Except, seq.Select(seq.SortedKeys(v.Items), changed)...)
		}
	}
	return keep
}
