package declare

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/verdict"
)

// export is one pass over all that a caller may read.
type export struct {
	*stage
	// only is the one namespace to export, or "".
	only string
	// named is the set that the caller asks for, if it has a name.
	named kinds.Key
	out   kinds.Export
	// put has the records with newly sealed texts.
	put  []kinds.Record
	sets map[kinds.Key]int
}

func (h *Handlers) export(ctx context.Context, r *msg.ExportRequest) (*kinds.Export, error) {
	for range attempts {
		s, err := h.newStage(ctx, true)
		if err != nil {
			return nil, err
		}
		e := &export{stage: s, named: r.Set, sets: map[kinds.Key]int{}}
		if r.Namespace != model.AllNamespaces {
			e.only = r.Namespace
		}
		if err := cmp.Or(fsm.RequireNewest(s.base), e.checkNamespace()); err != nil {
			return nil, err
		}
		if err := e.collect(ctx); err != nil {
			return nil, err
		}
		if len(e.put) == 0 {
			return &e.out, nil
		}
		if committed, err := h.commit(ctx, s, &fsm.Declare{Put: e.put}, ""); err != nil || committed {
			return &e.out, err
		}
	}
	return nil, conflict("somebody else keeps applying files: try again")
}

func (e *export) checkNamespace() error {
	if e.only == "" {
		return nil
	}
	if err := readsJobs(e.who, kinds.Key{Namespace: e.only}); err != nil {
		return err
	}
	if e.base.Namespace(e.only) == nil {
		return model.Errorf(model.CodeNotFound, "namespace %q not found", e.only)
	}
	return nil
}

// isTemporary reports whether a namespace, which may be nil, is a preview's or a fork's.
func isTemporary(n *tenancy.Namespace) bool { return repos.OwnerOf(n) != "" || repos.IsFork(n) }

func (e *export) wants(key kinds.Key) bool {
	namespace := key.Namespace
	if key.Kind == kinds.KindNamespace {
		namespace = key.Name
	}
	return cmp.Or(e.only, namespace) == namespace && !isTemporary(e.base.Namespace(namespace)) && rows[key.Kind].exports(e.who, key) == nil
}

func (e *export) warn(format string, args ...any) {
	e.out.Warnings = append(e.out.Warnings, fmt.Sprintf(format, args...))
}

func (e *export) collect(ctx context.Context) error {
	for _, kind := range kinds.All[1:] { // the set comes from its members
		for key := range rows[kind.Name].list(e.stage) {
			key.Kind = kind.Name
			if !e.wants(key) {
				continue
			}
			spec, err := rows[kind.Name].read(ctx, e.stage, key)
			if model.CodeOf(err) == model.CodeDenied {
				e.warn("The %s is left out: %v", key, err)
				continue
			}
			if err == nil && spec != nil {
				err = e.add(kind, key, spec)
			}
			if err != nil {
				return model.Errorf(model.CodeOf(err), "%s: %w", key, err)
			}
		}
	}
	if err := e.collectOthers(ctx); err != nil {
		return err
	}
	e.addSet()
	e.addProjects(ctx)
	e.addFiles()
	e.currentManifests()
	return ctx.Err()
}

func (e *export) add(kind *kinds.Kind, key kinds.Key, spec any) error {
	if app, isApp := spec.(*kinds.App); isApp {
		if isWhole, err := e.addJobs(key, app); err != nil || !isWhole {
			return err
		}
	}
	isBare := len(kind.Tree(spec)) == 0
	hasJobs := key.Kind == kinds.KindApp && len(e.base.Target(key.Namespace, key.Name).Jobs) > 0
	if isBare && (kind.Scope == kinds.Single || hasJobs) && e.base.Declared(key) == nil {
		return nil
	}
	kinds.SplitVariables(spec)
	_, err := e.seal(key, spec, nil)
	e.out.Objects = append(e.out.Objects, kinds.Object{Key: key, Spec: kind.Encode(spec)})
	return err
}

// seal seals the secrets of a job or a block.
func (e *export) seal(key kinds.Key, spec any, known []string) (*sealer, error) {
	s := e.newSealer(key, e.remembered(key))
	err := s.sealAll(spec, known)
	e.remember(s)
	return s, err
}

// remember counts an exported object for its set, and keeps the texts that it has got.
func (e *export) remember(s *sealer) {
	record := *e.record(s.key)
	if set := e.setOf(s.key); set != (kinds.Key{}) || s.key.Kind != kinds.KindVariable { // a variable without one may be a project's
		e.sets[set]++
	}
	if s.isNew {
		record.Sealed = slices.Sorted(maps.Values(s.used))
		e.put = append(e.put, record)
	}
}

// setOf returns the set that has applied an object, or the Compose project of which it is a part.
func (e *export) setOf(key kinds.Key) kinds.Key {
	project := kinds.Key{Kind: kinds.KindCompose, Namespace: key.Namespace}
	if job := e.base.Job(key.Namespace, key.Name); key.Kind == kinds.KindJob && job != nil {
		project.Name = apps.NameOf(job)
	} else if key.Kind == kinds.KindApp {
		project.Name = key.Name
	}
	return cmp.Or(e.record(key).Set, e.record(project).Set)
}

// addJobs adds the jobs of an app that no block or repository makes. It reports false if the app has to be left out.
func (e *export) addJobs(key kinds.Key, block *kinds.App) (isWhole bool, err error) {
	jobs := seq.Select(e.base.Target(key.Namespace, key.Name).Jobs, e.isSetUp)
	if why := e.obstacle(jobs, block); why != "" {
		e.warn("The %s is left out: %s.", key, why)
		return false, nil
	}
	if block.Git != nil {
		source := e.base.Source(key.Namespace, key.Name)
		if waiting := slices.Concat(source.Domains, source.Databases); len(waiting) > 0 {
			e.warn("The %s lacks what it gets with its next deploy: %s. Export it again after that.", key, strings.Join(waiting, ", "))
		}
		return true, nil
	}
	for _, u := range apps.Units(jobs...) {
		if images.Resolve(e.base.Images(), images.Canonical(u.Image()), u.Job, "") != nil || strings.HasPrefix(u.Image(), "localhost/") {
			e.warn("The image of the %s exists only in this cluster and its backups. Another cluster needs it built or loaded: %s", key, u.Image())
			break
		}
	}
	if e.isOfItsBlock(key) {
		return true, nil
	}
	for _, stored := range jobs {
		file := message.Spec(settings.FileJob(e.base, stored))
		if stored.Meta[model.MetaSet] != "" {
			block.Jobs = append(block.Jobs, stored.ID)
		}
		e.clearDefaults(file)
		s, err := e.seal(jobKey(stored), file, secretsOfApp(block, file, stored))
		if err != nil {
			return false, err
		}
		e.out.Jobs = append(e.out.Jobs, kinds.ExportedJob{Job: file, Source: e.sourceOf(stored, s)})
	}
	return true, nil
}

// obstacle says why files cannot describe an app's jobs for this caller, or returns "".
func (e *export) obstacle(jobs []*model.Job, block *kinds.App) string {
	for _, job := range jobs {
		_, isMasked := mask.Changed(e.base, e.who, job.Namespace, job)
		switch {
		case job.Stop && !block.Stopped:
			return fmt.Sprintf("only its job %s is stopped, and a file would start that", job.ID)
		case job.Multiregion != nil:
			return fmt.Sprintf("its job %s runs in several regions, so keep its own file", job.ID)
		case isMasked:
			return fmt.Sprintf("its job %s has a value that was a secret, which this token may not read", job.ID)
		}
	}
	return ""
}

// sourceOf returns the file of a job with its secrets sealed, if that needs nothing else and the caller may read it.
func (e *export) sourceOf(job *model.Job, sealed *sealer) string {
	s := cmp.Or(e.base.Submission(job.Namespace, job.ID, job.Version), &state.Submission{}).Text
	if s == nil || len(s.VariableFlags) > 0 || s.Variables != "" || !mask.SeesFormerSecrets(e.who, job.Namespace) {
		return ""
	}
	inClear := seq.Select(seq.SortedKeys(sealed.used), func(value string) bool { return !strings.Contains(s.Source, sealed.used[value]) })
	lines := strings.SplitAfter(s.Source, "\n")
	if !sealed.sealLines(lines, inClear) || sealed.err != nil {
		return ""
	}
	return cleaned(strings.Join(lines, ""), seq.SortedKeys(sealed.texts))
}

// clearDefaults takes out of a job what admission fills in, and what its app's block says.
func (e *export) clearDefaults(job *model.Job) {
	delete(job.Meta, model.MetaSet)
	if job.NodePool == e.base.Namespace(job.Namespace).Pool() {
		job.NodePool = ""
	}
	job.Region, job.Stop = model.DefaultRegion, false
}

// secretsOfApp returns an app's secrets, and the values in a job's file that a command has since made secrets.
func secretsOfApp(block *kinds.App, file, stored *model.Job) (values []string) {
	for _, secret := range block.Secrets {
		values = append(values, string(secret))
	}
	values = seq.Select(values, func(value string) bool { return len(value) >= kinds.ShortestKnown })
	for _, u := range apps.Units(file) {
		values = append(values, seq.Map(apps.SecretNames(stored), func(name string) string { return u.Task.Env[name] })...)
	}
	return values
}

// addFiles says in which files the objects were, and adds the texts of those.
func (e *export) addFiles() {
	set, exported := e.out.Objects[0].Key, map[kinds.Key]bool{}
	note := func(key kinds.Key) (file string) {
		exported[key] = true
		r := e.record(key)
		if r.File == "" || r.Set == set || key == set {
			return r.File
		}
		if key.Namespace == "" && !e.who.Management { // the file is the operator's
			return ""
		}
		return path.Join(key.Namespace, path.Base(r.File)) // the paths of other sets may be any team's
	}
	for i, o := range e.out.Objects {
		e.out.Objects[i].From = note(o.Key)
	}
	for i, j := range e.out.Jobs {
		e.out.Jobs[i].From = note(jobKey(j.Job))
	}
	for i, m := range e.out.Manifests {
		e.out.Manifests[i].From = note(m.Key)
	}
	isWithheld := func(key kinds.Key) bool { // the text may have secrets that have been replaced since
		return !exported[key] || key.Namespace != "" && key != set && !mask.SeesFormerSecrets(e.who, key.Namespace)
	}
	for _, key := range seq.SortedKeysFunc(exported, kinds.Compare) {
		r := e.record(key)
		if r.Text != "" && note(key) != "" && !slices.ContainsFunc(r.Blocks, isWithheld) {
			namespaces := seq.Map(r.Blocks, func(key kinds.Key) string { return key.Namespace })
			objects := seq.Select(r.Blocks, kinds.Key.IsManifest)
			e.out.Files = append(e.out.Files, kinds.File{Name: note(key), Namespace: cmp.Or(namespaces...), Text: r.Text, Objects: objects})
		}
	}
}

// collectOthers adds the Kubernetes objects, and names the databases that no block can describe.
func (e *export) collectOthers(ctx context.Context) error {
	if e.only == "" && e.who.Management { // every token may read some of these, and few may write them
		if err := e.addManifests(ctx, ""); err != nil {
			return err
		}
	}
	for n := range e.base.Namespaces(everything) {
		if !e.wants(appKey(n.Name, "")) {
			continue
		}
		if err := e.addManifests(ctx, n.Name); err != nil {
			return err
		}
		for job := range seq.Filter(e.base.JobsIn(n.Name), func(job *model.Job) bool { return job.Stop && verdict.IsDatabase(job) }) {
			e.warn("The database %s in %s is left out: it is stopped, and a block would start it.", job.ID, n.Name)
		}
	}
	return nil
}

// addSet names the files after the set that the caller names, or that most of their objects are in if the caller may apply that.
func (e *export) addSet() {
	mayApply := func(namespace string) bool { return msg.JobRegister.Needs.Allows(e.who, namespace) }
	set := kinds.Key{Kind: kinds.KindSet, Namespace: cmp.Or(e.only, model.DefaultNamespace), Name: "cluster"}
	for n := range e.base.Namespaces(everything) {
		isBetter := !e.mayReadJobs(set.Namespace) && e.mayReadJobs(n.Name) || !mayApply(set.Namespace) && mayApply(n.Name)
		if e.only == "" && isBetter {
			set.Namespace = n.Name
		}
	}
	all := 0
	for _, members := range e.sets {
		all += members
	}
	for other, members := range e.sets {
		if other.Namespace == set.Namespace && 2*members > all {
			set = other
		}
	}
	if e.named.Name != "" && e.mayReadJobs(e.named.Namespace) {
		set = e.named
	}
	e.out.Objects = slices.Insert(e.out.Objects, 0, kinds.Object{Key: set, Spec: []byte("{}")})
}
