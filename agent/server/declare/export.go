package declare

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// export is one pass over all that a caller may read.
type export struct {
	*stage
	// only is the one namespace to export, or "".
	only string
	out  kinds.Export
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
		e := &export{stage: s, sets: map[kinds.Key]int{}}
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
	e.warnOfOthers()
	e.addSet()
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
	if isBare && (kind.Scope == kinds.Single || hasJobs) {
		return nil
	}
	err := e.seal(key, func(seal func(string) (string, error)) error { return kind.ReplaceSecrets(spec, seal) })
	e.out.Objects = append(e.out.Objects, kinds.Object{Key: key, Spec: kind.Encode(spec)})
	return err
}

// seal has visit pass an object's secrets to a function that returns their sealed texts. Those that are new are remembered.
func (e *export) seal(key kinds.Key, visit func(seal func(string) (string, error)) error) error {
	have := cmp.Or(e.base.Declared(key), &kinds.Record{Key: key})
	e.sets[have.Set]++
	texts, used, isNew := e.remembered(have), []string(nil), false
	err := visit(func(value string) (string, error) {
		if texts[value] == "" {
			keys, err := e.keys()
			if err != nil {
				return "", err
			}
			if texts[value], err = sealing.Seal(keys[0].Public(), key, value); err != nil {
				return "", err
			}
			isNew = true
		}
		seq.AddOnce(&used, texts[value])
		return texts[value], nil
	})
	if isNew {
		slices.Sort(used)
		e.put = append(e.put, kinds.Record{Key: key, Set: have.Set, Sealed: used})
	}
	return err
}

// addJobs adds the jobs of an app that no block or repository makes. It reports false if the app has to be left out.
func (e *export) addJobs(key kinds.Key, block *kinds.App) (isWhole bool, err error) {
	jobs := seq.Select(e.base.Target(key.Namespace, key.Name).Jobs, e.isSetUp)
	if why := e.obstacle(jobs); why != "" {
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
		out := kinds.ExportedJob{Job: settings.FileJob(e.base, stored), Source: e.sourceOf(stored)}
		if stored.Meta[model.MetaSet] != "" {
			block.Jobs = append(block.Jobs, stored.ID)
		}
		e.clearDefaults(out.Job)
		if err := e.seal(jobKey(stored), func(seal func(string) (string, error)) error { return sealJob(out.Job, stored, seal) }); err != nil {
			return false, err
		}
		e.out.Jobs = append(e.out.Jobs, out)
	}
	return true, nil
}

// obstacle says why files cannot describe an app's jobs for this caller, or returns "".
func (e *export) obstacle(jobs []*model.Job) string {
	for _, job := range jobs {
		_, isMasked := mask.Changed(e.base, e.who, job.Namespace, job)
		switch {
		case job.Stop:
			return fmt.Sprintf("its job %s is stopped, and a file would start it", job.ID)
		case job.Multiregion != nil:
			return fmt.Sprintf("its job %s runs in several regions, so keep its own file", job.ID)
		case isMasked:
			return fmt.Sprintf("its job %s has a value that was a secret, which this token may not read", job.ID)
		}
	}
	return ""
}

// sourceOf returns the file of a job if that needs nothing else, and the caller may read it.
func (e *export) sourceOf(job *model.Job) string {
	s := cmp.Or(e.base.Submission(job.Namespace, job.ID, job.Version), &state.Submission{}).Text
	if s == nil || len(s.VariableFlags) > 0 || s.Variables != "" || !mask.SeesFormerSecrets(e.who, job.Namespace) {
		return ""
	}
	return s.Source
}

// clearDefaults takes out of a job what admission fills in, and what its app's block says.
func (e *export) clearDefaults(job *model.Job) {
	delete(job.Meta, model.MetaSet)
	if job.NodePool == e.base.Namespace(job.Namespace).Pool() {
		job.NodePool = ""
	}
	job.Region = model.DefaultRegion
}

// sealJob seals the values in a job's file that look secret, or that a command has since made secrets.
func sealJob(file, stored *model.Job, seal func(string) (string, error)) error {
	former := map[string]bool{}
	for _, u := range apps.Units(file) {
		for _, name := range apps.SecretNames(stored) {
			former[u.Task.Env[name]] = true
		}
	}
	return replaceInJob(file, func(text string, looksSecret bool) (string, error) {
		if text == "" || !looksSecret && !former[text] {
			return text, nil
		}
		return seal(text)
	})
}

// warnOfOthers names what was set up, and has no kind yet.
func (e *export) warnOfOthers() {
	for n := range e.base.Namespaces(everything) {
		if !e.wants(appKey(n.Name, "")) {
			continue
		}
		if count := seq.Count(e.base.ObjectsIn(n.Name), func(o *kube.Object) bool { return o.Key.Kind != "Event" }); count > 0 {
			e.warn("The %d Kubernetes objects in %s are left out: put their manifests into the directory, or install their charts again.", count, n.Name)
		}
		if names := e.volumesByCommand(n.Name); len(names) > 0 && e.who.May(acl.Namespace, n.Name, acl.HostVolumeRead) {
			e.warn("These volumes in %s are left out, and no job creates them: %s. A backup has them, or steppe volume create makes them.",
				n.Name, strings.Join(seq.Abridge(names, 10), ", "))
		}
	}
}

// volumesByCommand names the volumes that a job mounts without creating them.
func (e *export) volumesByCommand(namespace string) (names []string) {
	for job := range seq.Filter(e.base.JobsIn(namespace), e.isSetUp) {
		for _, g := range job.TaskGroups {
			for _, r := range g.Volumes {
				if !r.Create && r.NFS == "" {
					seq.AddOnce(&names, r.Source)
				}
			}
		}
	}
	slices.Sort(names)
	return names
}

// addSet names the files after the set that most of their objects are in, if the caller may apply that.
func (e *export) addSet() {
	mayApply := func(namespace string) bool { return msg.JobRegister.Needs.Allows(e.who, namespace) }
	set := kinds.Key{Kind: kinds.KindSet, Namespace: cmp.Or(e.only, model.DefaultNamespace), Name: "cluster"}
	for n := range e.base.Namespaces(everything) {
		isBetter := !e.mayReadJobs(set.Namespace) && e.mayReadJobs(n.Name) || !mayApply(set.Namespace) && mayApply(n.Name)
		if e.only == "" && isBetter {
			set.Namespace = n.Name
		}
	}
	for other, members := range e.sets {
		if other.Namespace == set.Namespace && 2*members > len(e.out.Objects)+len(e.out.Jobs) {
			set = other
		}
	}
	e.out.Objects = slices.Insert(e.out.Objects, 0, kinds.Object{Key: set, Spec: []byte("{}")})
}
