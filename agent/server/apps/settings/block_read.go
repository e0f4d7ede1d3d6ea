package settings

// This file describes apps and databases as their blocks would.

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/routing"
)

// Block returns the settings of an app, if the caller may read its secrets.
func (h *Handlers) Block(ctx context.Context, namespace, app string) (*kinds.App, error) {
	d, err := h.newDraft(ctx, msg.WriteOptions{Namespace: namespace})
	if err != nil {
		return nil, err
	}
	record := recordOf(d.snap, namespace, app)
	jobs := slices.Concat(d.snap.JobsOrWaiting(namespace, app), []*model.Job{cmp.Or(record.Previews, &model.Job{})})
	for _, u := range apps.Units(jobs...) {
		if slices.ContainsFunc(u.EnvSettings(), func(s *model.Setting) bool { return s.Secret && isTyped(s) }) {
			if err := secrets.Authorize(ctx, namespace, u.SecretsPath(false), acl.Read); err != nil {
				return nil, err
			}
		}
	}
	return d.storedBlock(ctx, app), nil
}

func (d *draft) storedBlock(ctx context.Context, app string) *kinds.App {
	stored := d.snap.Target(d.namespace, app)
	stored.Jobs = seq.Map(d.snap.JobsOrWaiting(d.namespace, app), func(job *model.Job) *model.Job { return withScaledCounts(d.snap, job, false) })
	block := d.blockOf(ctx, stored)
	if previews := recordOf(d.snap, d.namespace, app).Previews; previews != nil {
		own := d.settingsOf(ctx, apps.Units(previews)[0])
		block.PreviewEnv, block.PreviewSecrets = own.Env, own.Secrets
	}
	return block
}

// withScaledCounts returns a copy of a job in which the counts of `job scale` are settings like any other. isFile says that the job
// has the counts of its file, and not those that run.
func withScaledCounts(snap *state.Snapshot, job *model.Job, isFile bool) *model.Job {
	origins := cmp.Or(snap.ScalingEvents(job.Namespace, job.ID), &state.ScalingEvents{}).Origins
	running := snap.Job(job.Namespace, job.ID).Counts()
	job = job.Copy()
	for _, g := range job.TaskGroups {
		u := apps.Unit{Job: job, Group: g, Task: apps.MainTask(g)}
		origin, wasScaled := origins[g.Name]
		count, runs := running[g.Name]
		switch {
		case !runs:
		case g.Autoscaled():
			g.Count = g.ClampCount(count)
		case !wasScaled || count == origin.Count:
		case u.Setting(apps.KindCount, "") != nil:
			g.Count = count
		case !isFile || g.Count == origin.Count:
			u.Mark(apps.KindCount, "").File = strconv.Itoa(origin.Count)
			g.Count = count
		}
	}
	return job
}

// FileJob returns a stored job as its file had it: without settings, and without what the servers have filled in.
func FileJob(snap *state.Snapshot, stored *model.Job) *model.Job {
	job := withScaledCounts(snap, stored, false)
	for _, s := range slices.Backward(slices.Clone(job.Settings)) { // a rule ends before its host
		if u, found := apps.UnitOf(job, s.Group, s.Task); found {
			u.Unset(s)
		}
	}
	for _, g := range job.TaskGroups {
		if g.Autoscaled() {
			g.Count = g.ClampCount(1)
		}
	}
	job.Settings = nil
	apps.SetRevision(job, "")
	apps.Finish(job)
	apps.DropTemplates(job)
	return job
}

// blockOf describes jobs whose scaled counts are settings. What all services of one image have alike stands at the top.
func (d *draft) blockOf(ctx context.Context, t *apps.Target) *kinds.App {
	block, all := &kinds.App{}, map[apps.Unit]*kinds.Settings{}
	for _, u := range apps.Units(t.Jobs...) {
		all[u] = d.settingsOf(ctx, u)
		all[u].Crons = cronsOf(t, u)
	}
	if lead, err := t.Lead(); err == nil {
		sharers := seq.Map((&draft{snap: d.snap, app: t}).withSameImage(lead)[1:], func(u apps.Unit) *kinds.Settings { return all[u] })
		block.Settings = *all[lead]
		all[lead] = keepShared(&block.Settings, sharers)
		if lead.Job.Meta[apps.MetaImageApp] != "" {
			describeImageApp(block, lead)
		}
	}
	for _, u := range apps.Units(t.Jobs...) {
		if service := (&kinds.Service{Name: cmp.Or(u.Process(), t.Label(u)), Settings: *all[u]}); !isEmpty(&service.Settings) {
			block.Services = append(block.Services, service)
		}
	}
	return block
}

func isEmpty(s *kinds.Settings) bool {
	return len(kinds.Named(kinds.KindApp).Tree(&kinds.App{Settings: *s})) == 0
}

func describeImageApp(block *kinds.App, u apps.Unit) {
	block.Image, block.Port = u.Image(), 0
	if port := u.Port(); port != routing.DefaultHTTPPort || imagePort(block) == 0 {
		block.Port = port
	}
	file := u.Job.Copy()
	bare := apps.Units(file)[0]
	if start := bare.Setting(apps.KindStart, ""); start != nil {
		bare.Unset(start)
	}
	block.Command = apps.ImageCommand(bare.Task)
}

// keepShared takes out of the other services what they have from top, and out of top what some of them lack. It returns the latter.
func keepShared(top *kinds.Settings, others []*kinds.Settings) *kinds.Settings {
	own := &kinds.Settings{}
	splitMap(func(s *kinds.Settings) *map[string]string { return &s.Env }, top, own, others)
	splitMap(func(s *kinds.Settings) *map[string]kinds.Secret { return &s.Secrets }, top, own, others)
	splitList(func(s *kinds.Settings) *[]string { return &s.Volumes }, top, own, others)
	splitList(func(s *kinds.Settings) *[]string { return &s.Disposable }, top, own, others)
	splitList(func(s *kinds.Settings) *[]string { return &s.BuildEnv }, top, own, others)
	splitList(func(s *kinds.Settings) *[]string { return &s.UnsetEnv }, top, own, others)
	splitList(func(s *kinds.Settings) *[]*kinds.Use { return &s.Uses }, top, own, others)
	splitValue(func(s *kinds.Settings) *string { return &s.Image }, top, own, others)
	splitValue(func(s *kinds.Settings) *kinds.Duration { return &s.StopTimeout }, top, own, others)
	return own
}

func splitMap[V comparable](field func(*kinds.Settings) *map[string]V, top, own *kinds.Settings, others []*kinds.Settings) {
	for name, value := range maps.Clone(*field(top)) {
		differs := func(s *kinds.Settings) bool {
			theirs, has := (*field(s))[name]
			return !has || theirs != value
		}
		if slices.ContainsFunc(others, differs) {
			delete(*field(top), name)
			seq.Put(field(own), name, value)
			continue
		}
		for _, s := range others {
			delete(*field(s), name)
		}
	}
}

func splitList[E any](field func(*kinds.Settings) *[]E, top, own *kinds.Settings, others []*kinds.Settings) {
	for _, element := range slices.Clone(*field(top)) {
		same := func(other E) bool { return reflect.DeepEqual(element, other) }
		losers := others
		if slices.ContainsFunc(others, func(s *kinds.Settings) bool { return !slices.ContainsFunc(*field(s), same) }) {
			*field(own), losers = append(*field(own), element), []*kinds.Settings{top}
		}
		for _, s := range losers {
			*field(s) = slices.DeleteFunc(*field(s), same)
		}
	}
}

func splitValue[V comparable](field func(*kinds.Settings) *V, top, own *kinds.Settings, others []*kinds.Settings) {
	var none V
	if slices.ContainsFunc(others, func(s *kinds.Settings) bool { return *field(s) != *field(top) }) {
		*field(own), *field(top) = *field(top), none
		return
	}
	for _, s := range others {
		*field(s) = none
	}
}

// isTyped reports whether a user has made a variable's setting, and not a database, an env source or the parent of a preview.
func isTyped(s *model.Setting) bool { return s.Database == "" && !s.Sourced && !s.Inherited }

// isKept reports whether a release has made a volume's setting by itself, for data that it has found.
func isKept(u apps.Unit, s *model.Setting) bool {
	return slices.ContainsFunc(u.Task.VolumeMounts, func(m *model.VolumeMount) bool { return m.Destination == s.Name && apps.IsKeptLabel(m.Volume) })
}

// settingsOf describes what users have set for one service, but for its cron jobs.
func (d *draft) settingsOf(ctx context.Context, u apps.Unit) *kinds.Settings {
	out := &kinds.Settings{Uses: d.usesOf(u), Domains: domainBlocks(u)}
	for _, s := range u.Settings() {
		switch s.Kind {
		case apps.KindEnv, apps.KindWithheld:
			d.describeVariable(ctx, u, s, out)
		case apps.KindVolume:
			if !isKept(u, s) {
				out.Volumes = append(out.Volumes, s.Name)
			}
		case apps.KindOffer:
			out.Offers = append(out.Offers, kinds.Copy(&kinds.Offer{}, u.Group.Offer(s.Name)))
		case apps.KindDomain:
			if !slices.Contains(u.Hosts(), s.Name) {
				out.UnsetDomains = append(out.UnsetDomains, s.Name)
			}
		default:
			describeValue(u, s.Kind, out)
		}
	}
	for _, list := range [][]string{out.Volumes, out.Disposable, out.BuildEnv, out.UnsetEnv, out.UnsetDomains} {
		slices.Sort(list)
	}
	return out
}

func describeValue(u apps.Unit, kind string, out *kinds.Settings) {
	switch r := u.Task.Resources; kind {
	case apps.KindImage:
		out.Image = u.Image()
	case apps.KindCount:
		if !u.Group.Autoscaled() {
			out.Count = new(u.Group.Count)
		}
	case apps.KindCPU:
		out.CPU = r.CPU
	case apps.KindCPULimit:
		out.CPULimit = r.CPULimit
	case apps.KindMemory:
		out.MemoryMB = max(u.MemoryLimitMB(), 0)
		if r.MemoryMB != out.MemoryMB {
			out.ReservedMemoryMB = r.MemoryMB
		}
	case apps.KindAutoscale:
		if p := u.Group.Scaling; p != nil {
			out.Autoscale = kinds.Copy(&kinds.Autoscale{Off: !p.Enabled}, p)
		}
	case apps.KindRelease:
		out.Release = apps.ReleaseCommand(u.Job)
	case apps.KindStart:
		out.Start = u.Start()
	case apps.KindHealth:
		out.Health = u.Health()
	case apps.KindPort:
		out.Port = u.Port()
	case apps.KindStopTimeout:
		out.StopTimeout = kinds.Duration(u.Task.KillTimeout)
	case apps.KindDisposable:
		out.Disposable = apps.DisposablePaths(u.Task)
	}
}

func (d *draft) describeVariable(ctx context.Context, u apps.Unit, s *model.Setting, out *kinds.Settings) {
	switch {
	case !isTyped(s):
		return
	case !u.HasVariable(s.Name):
		seq.AddOnce(&out.UnsetEnv, s.Name)
	case s.Kind == apps.KindWithheld:
	case s.Secret:
		value, changed := d.values[u.SecretsPath(false)][s.Name]
		if !changed {
			value, _ = d.storedSecret(ctx, u, s) // one that is gone differs from that of any file
		}
		seq.Put(&out.Secrets, s.Name, kinds.Secret(value))
	case s.Name == apps.EnvPort && readsPort(u):
		out.Port, _ = strconv.Atoi(u.Variable(s.Name).Value) // beforeNewPort has checked it
	default:
		seq.Put(&out.Env, s.Name, u.Variable(s.Name).Value)
	}
	if s.Build {
		out.BuildEnv = append(out.BuildEnv, s.Name)
	}
}

func (d *draft) usesOf(u apps.Unit) []*kinds.Use {
	uses := map[string]*kinds.Use{}
	for _, use := range seq.Select(u.Group.Uses, func(use *model.Use) bool { return u.Setting(apps.KindUses, use.Name) != nil }) {
		uses[use.Name] = kinds.Copy(&kinds.Use{}, use)
	}
	for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Database != "" && !isStated(u, s.Database) }) {
		use := cmp.Or(uses[s.Database], &kinds.Use{Name: s.Database})
		uses[s.Database] = use
		engine := cmp.Or(d.snap.Job(d.namespace, s.Database), &model.Job{}).Meta[apps.MetaDatabase]
		if s.Part != "" {
			use.Parts = true
		} else if s.Name != apps.UsualVariable(engine) {
			use.Variable = s.Name
		}
	}
	return seq.Map(seq.SortedKeys(uses), func(name string) *kinds.Use { return uses[name] })
}

// domainBlocks describes the hosts that were added, and those of the file that have rules.
func domainBlocks(u apps.Unit) (domains []*kinds.Domain) {
	if u.Task != apps.MainTask(u.Group) {
		return nil
	}
	for _, host := range u.Hosts() {
		rule := func(kind string) string {
			if u.Setting(kind, host) == nil {
				return ""
			}
			return u.Rule(kind, host)
		}
		domain := &kinds.Domain{
			Host: host, Redirect: rule(apps.KindRedirect), Compress: rule(apps.KindCompress) != "", User: kinds.Secret(rule(apps.KindLogin)),
		}
		if rule(apps.KindTeam) != "" {
			domain.Login, domain.Roles, domain.Open = true, u.Team(host).Roles, u.Team(host).Open
		}
		added := u.Setting(apps.KindDomain, host)
		if added != nil && added.PortGiven {
			domain.Port, _ = strconv.Atoi(added.Port) // it was written from a number
		}
		if added != nil || !reflect.DeepEqual(domain, &kinds.Domain{Host: host}) {
			domains = append(domains, domain)
		}
	}
	return domains
}

func isCronOf(job *model.Job, u apps.Unit) bool {
	g := job.TaskGroups[0]
	return job.ActsFor.Job == u.Job.ID && g.Name == u.Group.Name && g.Tasks[0].Name == u.Task.Name
}

func cronsOf(t *apps.Target, u apps.Unit) []*kinds.Cron {
	crons := seq.Map(seq.Select(t.Crons, func(job *model.Job) bool { return isCronOf(job, u) }), cronBlock)
	slices.SortFunc(crons, func(a, b *kinds.Cron) int { return cmp.Compare(a.Name, b.Name) })
	return crons
}

func cronBlock(job *model.Job) *kinds.Cron {
	cron := kinds.Copy(&kinds.Cron{}, new(cronOf(job)))
	if cron.TimeZone == defaultZone {
		cron.TimeZone = ""
	}
	return cron
}
