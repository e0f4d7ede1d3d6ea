package declare

// This file keeps the files of Compose projects, and opens the sealed values of all files that their sender converts.

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/verdict"
)

var projects = rules[kinds.Source]{
	reads: readsJobs, writes: needs(msg.JobRegister.Needs), exports: opensProject,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(listApps(s), func(app kinds.Key) (string, string, bool) { return app.Namespace, app.Name, true })
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.Source, error) {
		if !s.isProject(key) {
			return nil, nil
		}
		r := s.record(key)
		files := seq.Map(r.Texts, func(t kinds.SealedFile) kinds.File { return kinds.File{Name: t.Name, Text: t.Text} })
		return &kinds.Source{Key: key, Path: r.File, Files: files}, nil
	},
	remove: appRules.remove,
}

// isProject reports whether an app comes from a Compose file that no repository has.
func (s *stage) isProject(key kinds.Key) bool {
	jobs := s.base.JobsOrWaiting(key.Namespace, key.Name)
	return slices.ContainsFunc(jobs, verdict.IsCompose) && !s.isOfItsBlock(key)
}

// opensProject admits those who could have a task print the project's secrets.
func opensProject(who *acl.Principal, key kinds.Key) error {
	if !mask.SeesFormerSecrets(who, key.Namespace) {
		return rpc.Denied(who, "the right to submit jobs in "+key.Namespace)
	}
	return readsJobs(who, key)
}

// openValue is for the sender of Compose and Kubernetes files, whose conversion depends on their values.
func (h *Handlers) openValue(ctx context.Context, r *msg.OpenRequest) (*msg.OpenResponse, error) {
	who, opens := rpc.PrincipalOf(ctx), opensProject
	if r.Key.IsManifest() {
		opens = opensManifest
	} else if r.Key.Kind != kinds.KindCompose {
		return nil, invalid("only the values of Compose and Kubernetes files are opened for their sender")
	}
	if who.App != "" {
		return nil, rpc.Denied(who, "a token that is not a repository's")
	}
	if err := opens(who, r.Key); err != nil {
		return nil, err
	}
	keys, err := h.cfg.Keys(ctx)
	if err != nil {
		return nil, err
	}
	value, err := h.opened.Open(keys, r.Key, r.Sealed)
	return &msg.OpenResponse{Value: []byte(value)}, err
}

// readSources checks the form of the request's sources.
func (c *change) readSources() error {
	for i, s := range c.request.Sources {
		kind := &kinds.Kind{Name: s.Kind, Scope: kinds.Namespaced}
		if s.IsManifest() && s.Namespace == "" {
			kind.Scope = kinds.Cluster
		}
		if err := kind.Check(s.Key); err != nil {
			return err
		}
		size := len(s.Kind) + len(s.Path)
		for _, f := range s.Files {
			size += len(f.Name) + len(f.Text)
			if slices.ContainsFunc(f.Secrets, func(at apps.Span) bool { return at.Start < 0 || at.Start > at.End || at.End > len(f.Text) }) {
				return invalid("the places of the secrets in %.200q are outside of its text", f.Name)
			}
		}
		switch {
		case s.Kind != kinds.KindCompose && !s.IsManifest():
			return invalid("a source is a Compose project or a Kubernetes object")
		case size > 2*kinds.MaxSourceBytes:
			return invalid("the files of %.200s have more than %d KiB: leave them out", s.Key, kinds.MaxSourceBytes>>10)
		}
		c.sources[s.Key] = &c.request.Sources[i]
	}
	return nil
}

// recordProjects makes the Compose projects members of the set, and keeps their files.
func (c *change) recordProjects() error {
	for _, key := range seq.SortedKeysFunc(c.sources, kinds.Compare) {
		if key.Kind != kinds.KindCompose {
			continue
		}
		d := &declaration{Key: key, from: c.sources[key].Path}
		if err := readsJobs(c.who, key); err != nil {
			return d.explain(err)
		}
		step, files := kinds.Step{Key: key, Verb: kinds.Unchanged}, c.apps[appKey(key.Namespace, key.Name)]
		switch isChanged := files != nil && changesProject(files.converted); {
		case isChanged && c.isProject(key):
			step.Verb = kinds.Update
		case isChanged:
			step.Verb = kinds.Create
		case !c.isProject(key):
			continue
		}
		if err := c.conclude(d, step); err != nil {
			return d.explain(err)
		}
		if d.record == nil {
			continue
		}
		if err := c.recordProject(d.record, c.sources[key]); err != nil {
			return err
		}
	}
	return nil
}

// changesProject reports whether a plan, which may be nil, does more than look up tags and note where its files were.
func changesProject(w *msg.ObjectsWriteRequest) bool {
	isOwn := func(v msg.VariableRequest) bool { return !sets.IsRecord(v.Path) }
	return w != nil && (len(w.Jobs)+len(w.Purge) > 0 || slices.ContainsFunc(w.Variables, isOwn))
}

func (c *change) recordProject(record *kinds.Record, source *kinds.Source) error {
	s := c.newSealer(source.Key, c.remembered(source.Key))
	record.File = source.Path
	for _, f := range source.Files {
		spans := slices.Clone(f.Secrets)
		for _, at := range apps.SecretParts("", f.Text) { // a value in a list of YAML is followed by its punctuation
			at.End = at.Start + len(strings.TrimRight(f.Text[at.Start:at.End], ",]}"))
			spans = append(spans, at)
		}
		record.Texts = append(record.Texts, kinds.SealedFile{Name: f.Name, Text: kinds.ReplaceSpans(f.Text, spans, s.seal)})
	}
	record.Sealed = slices.Sorted(maps.Values(s.used))
	c.keep(record)
	return s.err
}

// addProjects adds the files of the Compose projects whose jobs are exported. Whoever writes them out decides between the two.
func (e *export) addProjects(ctx context.Context) {
	set := e.out.Objects[0].Key
	for key := range projects.list(e.stage) {
		key.Kind = kinds.KindCompose
		if !e.wants(key) || e.base.Declared(key) == nil {
			continue
		}
		if source, _ := projects.read(ctx, e.stage, key); source != nil { // it does not fail
			if e.record(key).Set != set { // the paths of other sets may be any team's
				source.Path = ""
			}
			e.out.Projects = append(e.out.Projects, *source)
		}
	}
}
