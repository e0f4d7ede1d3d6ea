package declare

// This file exports Kubernetes objects, and keeps the files that have them.

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api/convert/manifest"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
)

func manifestKey(key kube.Key) kinds.Key {
	return kinds.Key{Kind: key.Kind, Namespace: key.Namespace, Name: key.Name}
}

// opensManifest admits those who could apply an object's sealed value, and read it back.
func opensManifest(who *acl.Principal, key kinds.Key) error {
	if key.Namespace == "" {
		return management(who, key)
	}
	if who.UndoableOnly() {
		return rpc.Denied(who, "a token that is not a coding agent's")
	}
	object, _ := kube.KeyOf(key.Namespace, key.Kind, key.Name) // the group of another kind has no bearing on the rights
	return cmp.Or(msg.CheckObject(who, object, acl.Read), msg.CheckObject(who, object, acl.Write))
}

// isTyped reports whether a user has written an object to stay, and not a controller or Helm.
func isTyped(snap *state.Snapshot, o *kube.Object, m manifest.Object) bool {
	isGoing := o.Ending != nil || o.DeleteTime != 0
	isHistory := o.Key.Kind == "Event" || o.Key.IsLease() || o.Key.Kind == "Namespace"
	if isGoing || isHistory || len(o.Owners) > 0 || m.IsAccountToken() || m.HelmRelease() != "" {
		return false
	}
	if o.Job == "" || o.Waiting != "" {
		return true
	}
	job := snap.Job(o.Key.Namespace, o.Job)
	if job == nil || job.Stop {
		return false
	}
	isRun := o.Key.Kind == "Job" && job.Meta[model.MetaSet] == ""
	return !isRun
}

// manifestOf returns an object as a file would have it, with its secrets sealed.
func (s *stage) manifestOf(ctx context.Context, o *kube.Object, m manifest.Object, sealed *sealer) ([]byte, error) {
	if path := o.Key.VariablePath(); path != "" {
		v, err := s.variable(ctx, o.Key.Namespace, path)
		if err != nil {
			return nil, err
		}
		m.SetValues(cmp.Or(v, &model.Variable{}).Items, o.BinaryKeys())
	}
	m.ReplaceSecrets(seq.SortedKeys(sealed.texts), sealed.seal)
	encoded, err := json.Marshal(m)
	return encoded, cmp.Or(err, sealed.err)
}

// addManifests adds the Kubernetes objects of a namespace, or for "" those of the whole cluster.
func (e *export) addManifests(ctx context.Context, namespace string) error {
	var charts []string
	for o := range e.base.ObjectsIn(namespace) {
		if o.Key.Kind == "Event" || msg.CheckObject(e.who, o.Key, acl.Read) != nil {
			continue
		}
		key := manifestKey(o.Key)
		m, err := manifest.Of(o)
		if err != nil {
			e.warn("The %s is left out: %v", key, err)
			continue
		}
		if release := m.HelmRelease(); release != "" {
			seq.AddOnce(&charts, release)
		}
		if !isTyped(e.base, o, m) {
			continue
		}
		if _, isMasked := mask.Changed(e.base, e.who, namespace, e.base.Job(namespace, o.Job)); isMasked {
			e.warn("The %s is left out: it has a value that was a secret, which this token may not read.", key)
			continue
		}
		s := e.newSealer(key, e.remembered(key))
		encoded, err := e.manifestOf(ctx, o, m, s)
		if err != nil {
			return model.Errorf(model.CodeOf(err), "%s: %w", key, err)
		}
		e.remember(s)
		e.out.Manifests = append(e.out.Manifests, kinds.Manifest{Key: key, JSON: encoded})
	}
	if len(charts) > 0 && namespace != "" {
		e.warn("The Helm releases in %s are left out, so install their charts again: %s.", namespace, strings.Join(charts, ", "))
	}
	return nil
}

// currentManifests takes out the Kubernetes files that no longer say what the export does.
func (e *export) currentManifests() {
	exported := map[kinds.Key][]byte{}
	for _, m := range e.out.Manifests {
		exported[m.Key] = m.JSON
	}
	e.out.Files = slices.DeleteFunc(e.out.Files, func(f kinds.File) bool { return len(f.Objects) > 0 && !manifest.Describes(f.Text, f.Objects, exported) })
}

// recordManifests keeps the sealed texts of the request's Kubernetes objects, and the files that have them.
func (c *change) recordManifests(ctx context.Context) error {
	files := map[string][]*kinds.Source{}
	for i, s := range c.request.Sources {
		if s.IsManifest() {
			files[s.Path] = append(files[s.Path], &c.request.Sources[i])
		}
	}
	objects := objectsOf(c.snapshot(), c.request.Sources)
	for _, path := range seq.SortedKeys(files) {
		if err := c.recordManifestFile(ctx, files[path], objects); err != nil {
			return err
		}
	}
	return c.unlistAdopted(ctx)
}

// objectsOf finds the objects of some sources. Their keys lack the API's group, so one of a custom kind is looked for in its whole namespace.
func objectsOf(snap *state.Snapshot, sources []kinds.Source) map[kinds.Key]*kube.Object {
	objects, isRead := map[kinds.Key]*kube.Object{}, map[string]bool{}
	for _, s := range seq.Select(sources, kinds.Source.IsManifest) {
		key, _ := kube.KeyOf(s.Namespace, s.Kind, s.Name)
		if o := snap.Object(key); o != nil {
			objects[s.Key] = o
		} else if !isRead[s.Namespace] {
			isRead[s.Namespace] = true
			for o := range snap.ObjectsIn(s.Namespace) {
				objects[manifestKey(o.Key)] = o
			}
		}
	}
	return objects
}

// hasChanged reports whether the change has written an object of its fork, or its values.
func (c *change) hasChanged(o *kube.Object) bool {
	before, path := c.base.Object(o.Key), o.Key.VariablePath()
	if msg.CheckObject(c.who, o.Key, acl.Read) != nil {
		return false
	}
	hasNewValues := path != "" && c.base.Variable(o.Key.Namespace, path) != c.snapshot().Variable(o.Key.Namespace, path)
	return hasNewValues || !manifest.Same(before.Manifest, o.Manifest)
}

// recordManifestFile keeps the text only if it says what an export would, so that it has no secret in clear.
func (c *change) recordManifestFile(ctx context.Context, sources []*kinds.Source, objects map[kinds.Key]*kube.Object) error {
	var records []*kinds.Record
	exported := map[kinds.Key][]byte{}
	for _, source := range sources {
		o, had := objects[source.Key], c.record(source.Key)
		existed := o != nil && c.base.Object(o.Key) != nil
		isForeign := existed && had.Set != kinds.Key{} && had.Set != c.Set && !c.Force
		if isForeign && c.hasChanged(o) {
			return (&declaration{Key: source.Key, from: source.Path}).explain(c.ownedBy(had.Set))
		}
		if o == nil || isForeign || opensManifest(c.who, source.Key) != nil {
			continue
		}
		m, err := manifest.Of(o)
		if err != nil {
			return err
		}
		s := c.newSealer(source.Key, c.remembered(source.Key))
		maps.Copy(s.texts, c.valuesOf(source.Key, source.Sealed))
		if exported[source.Key], err = c.manifestOf(ctx, o, m, s); err != nil {
			return err
		}
		record := &kinds.Record{Key: source.Key, File: source.Path, Sealed: slices.Sorted(maps.Values(s.used))}
		if c.mayApplySet() {
			record.Set = c.Set
		}
		if existed && had.Set != record.Set && record.Set != (kinds.Key{}) {
			c.noteAdopted(o.Key)
		}
		records = append(records, record)
	}
	if first := sources[0]; len(records) == len(sources) && len(first.Files) == 1 {
		keys := seq.Map(sources, func(s *kinds.Source) kinds.Key { return s.Key })
		if text := cleaned(first.Files[0].Text, nil); manifest.Describes(text, keys, exported) {
			records[0].Text, records[0].Blocks = text, keys
		}
	}
	for _, record := range records {
		c.keep(record)
	}
	return nil
}
