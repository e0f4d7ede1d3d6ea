package kubernetes

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const (
	// Records is the prefix of the paths of records, which end in KIND/NAME. A record is an applied object in the form
	// of a variable.
	Records = kube.Records
	// RecordJob is the key of the item that names a workload's job, in the variable that stores the applied workload.
	RecordJob = kube.RecordJob
	// RecordWaiting marks a stored workload whose job has not been written from its manifest, because something that it refers
	// to was missing. It appears in the variables that Cluster.Records returns.
	RecordWaiting = "waiting"
	// RecordManaged marks, in the records that a Cluster returns, an object written through the Kubernetes API.
	RecordManaged = "managed"

	recordPorts   = kube.MemoPorts
	recordSecrets = "tls_secrets"
	recordGuard   = "refused_guard"
	recordVolumes = kube.MemoVolumes
	recordLabels  = "job_labels"
)

// Cluster gives access to the objects and variables that were applied earlier.
type Cluster interface {
	// Records returns the variables that store a namespace's applied objects, oldest first.
	Records(namespace string) ([]*model.Variable, error)
	// Items returns the items of a variable, or nil if it does not exist.
	Items(namespace, path string) map[string]string
	// Pruned reports whether the running command deletes a variable that the source files no longer define.
	Pruned(namespace, path string) bool
}

// Applied is the result of converting sources together with the objects already in a cluster.
type Applied struct {
	convert.Result
	// Records holds, for each object in the sources, the variable that stores it. The variables are written in this order, with
	// or after the jobs.
	Records []*model.Variable
	// Workloads maps each job to its workload. Affected holds the updated stored form (the record) of each workload that the
	// sources affect but do not define.
	Workloads map[*convert.Job]Workload
	Affected  map[*convert.Job]*model.Variable
	// Custom holds the CustomResourceDefinitions in the sources, followed by the custom objects. See Options.Defined.
	Custom []kube.Custom
	// Released maps jobs to their new records, for workloads that were waiting for an object that the sources now provide.
	Released map[*convert.Job]*model.Variable
	// EarlierPolicies marks the policies that the sources affect but do not define.
	EarlierPolicies map[*convert.Policy]bool
	// Before holds the previous job file of each job that the sources affect but do not define.
	Before map[*convert.Job][]byte
}

// Apply converts sources together with the objects that were applied before, so that applying
// file by file gives the same jobs as applying all files at once.
func Apply(sources []convert.Source, o convert.Options, cluster Cluster) (*Applied, error) {
	before, c := newConverter(o, cluster), newConverter(o, cluster)
	if err := c.load(sources); err != nil {
		return nil, err
	}
	namespaces := map[string]bool{}
	for _, d := range c.documents {
		namespaces[d.namespace] = true
	}
	var records []*model.Variable
	for _, namespace := range keys(namespaces) {
		more, err := cluster.Records(namespace)
		if err != nil {
			return nil, err
		}
		records = append(records, more...)
	}
	// PersistentVolumes have no namespace, so they are stored in the namespace that the command runs in.
	if home := cmp.Or(o.Namespace, model.DefaultNamespace); !namespaces[home] && c.hasClaims(records) {
		more, err := cluster.Records(home)
		if err != nil {
			return nil, err
		}
		isOther := func(v *model.Variable) bool { return !strings.HasPrefix(v.Path, Records+"PersistentVolume/") }
		records = append(records, slices.DeleteFunc(more, isOther)...)
	}
	c.pruned = cluster.Pruned
	before.recall(records)
	c.recall(records)
	for id, d := range c.named {
		last := before.named[id]
		if d.earlier || last == nil {
			continue
		}
		if last.isManaged {
			d.takeOver(last)
		}
		d.succeed(last)
	}
	if err := before.run(); err != nil {
		return nil, err
	}
	if err := c.run(); err != nil {
		return nil, err
	}
	return c.since(before)
}

func (c *converter) hasClaims(records []*model.Variable) bool {
	const kind = "PersistentVolumeClaim"
	return slices.ContainsFunc(c.documents, func(d *document) bool { return d.Kind == kind }) ||
		slices.ContainsFunc(records, func(v *model.Variable) bool { return strings.HasPrefix(v.Path, Records+kind+"/") })
}

// since returns the conversion's result. For objects applied earlier, it omits the notes and jobs that are unchanged from the
// conversion in the argument "before".
func (c *converter) since(before *converter) (*Applied, error) {
	out := &Applied{
		Result: c.result, Before: map[*convert.Job][]byte{},
		Released: map[*convert.Job]*model.Variable{}, EarlierPolicies: map[*convert.Policy]bool{},
		Workloads: map[*convert.Job]Workload{}, Affected: map[*convert.Job]*model.Variable{}, Custom: c.custom,
	}
	out.Policies = changedPolicies(before, c)
	for _, p := range out.Policies {
		out.EarlierPolicies[p] = c.named[identity{policyKind, p.Namespace, p.Name}].earlier
	}
	sameJobs, err := c.jobsSince(before, out)
	if err != nil {
		return nil, err
	}
	out.Notes = slices.DeleteFunc(out.Notes, func(n convert.Note) bool { return before.noted[n] })
	for _, d := range c.documents {
		if !d.earlier && d.Kind != "Namespace" {
			v, err := d.record(sameJobs[d])
			if err != nil {
				return nil, err
			}
			out.Records = append(out.Records, v)
		}
	}
	return out, nil
}

// jobsSince adds the jobs that must be written to out, and returns the sources' workloads whose job files are unchanged.
func (c *converter) jobsSince(before *converter, out *Applied) (same map[*document]bool, err error) {
	out.Jobs, same = nil, map[*document]bool{}
	for i, both := range workloadsOf(before, c) {
		w, job, old := c.workloads[i], both.After, both.Before
		out.Workloads[job] = both
		if w.earlier {
			if out.Affected[job], err = w.recordOf(w.stored); err != nil {
				return nil, err
			}
		}
		switch {
		case !w.earlier:
			same[w.document] = w.samePods && old != nil && SameJobFile(old.HCL, job.HCL)
		case w.waits && (w.lacking || both.Waiting != ""): // drop its notes: they concern the API client that wrote it
			out.Notes = slices.DeleteFunc(out.Notes, func(n convert.Note) bool { return n.File == w.place.File })
			continue
		case w.waits:
			out.Released[job] = out.Affected[job]
		case !both.Changed():
			continue
		default:
			out.Before[job] = old.HCL
		}
		out.Jobs = append(out.Jobs, job)
	}
	return same, nil
}

// recall adds the objects that were applied earlier. An object that is applied again keeps its job and its position in the
// order, because the order decides which Service gets a contested node port.
func (c *converter) recall(records []*model.Variable) {
	given := map[[2]string]*document{}
	for _, d := range c.documents {
		given[[2]string{d.namespace, d.recordPath()}] = d
	}
	for i, v := range records {
		d := given[[2]string{v.Namespace, v.Path}]
		if d == nil && c.pruned(v.Namespace, v.Path) {
			continue
		} else if d == nil {
			d = c.readRecord(v)
		}
		d.age, d.job = len(records)-i, v.Items[RecordJob]
		c.jobs[d.sibling("", d.job)] = true
		if json.Unmarshal([]byte(cmp.Or(v.Items[recordVolumes], "{}")), &d.backings) != nil {
			d.fail(0, "the variable %s is not the record of an applied object", v.Path)
		}
	}
}

func (c *converter) readRecord(v *model.Variable) *document {
	d := &document{all: c, earlier: true, namespace: v.Namespace, place: convert.Place{File: v.Path, Line: 1}}
	d.stray = fmt.Sprintf("; to forget the object: kubectl delete -n %s %s", v.Namespace, strings.TrimPrefix(v.Path, Records))
	d.stored = []byte(v.Items[kube.RecordManifest])
	d.waits, d.isManaged = v.Items[RecordWaiting] != "", v.Items[RecordManaged] != ""
	manifest, err := c.readStored(v, d.stored)
	if err == nil {
		err = json.Unmarshal([]byte(cmp.Or(v.Items[recordPorts], "{}")), &d.exposed)
	}
	if err == nil {
		err = d.recallForm(v.Items)
	}
	if err != nil || json.Unmarshal([]byte(cmp.Or(v.Items[recordLabels], "null")), &d.keptLabels) != nil {
		d.fail(0, "the variable is not the record of an applied object")
		return d
	}
	root := manifest.root
	d.name, d.Kind = nameOf(root), child(root, "kind").Value
	if c.passesOver(d.Kind, root) {
		return d
	}
	d.secrets = strings.Fields(v.Items[recordSecrets])
	d.guard, d.providers, d.foreign = v.Items[recordGuard], v.Items[recordProviders], v.Items[kube.MemoForeign]
	d.inPlace = v.Items[kube.MemoInPlace]
	d.place.Object = d.Kind + " " + d.name
	d.read(root, "the object", &d.object)
	d.register()
	return d
}

// passesOver reports whether conversions ignore a stored object.
func (c *converter) passesOver(kind string, object *yaml.Node) bool {
	return kind == "PersistentVolume" && !isSharedVolume(object) || kind == policyKind && c.options.NetworkIs(convert.NetworkOff)
}

func (d *document) recordPath() string { return kube.RecordPath(d.Kind, d.name) }

// imagePorts looks up an image's ports and caches them in the object's record, so that applying another file later
// does not pull this image.
func (d *document) imagePorts(image string) (ports []int, guessed bool) {
	if ports, known := d.exposed[image]; known {
		return ports, false
	}
	if d.exposed == nil {
		d.exposed = map[string][]int{}
	}
	d.exposed[image], guessed = d.all.options.Ports(image)
	return d.exposed[image], guessed
}

// selectsNothing reports a selector that matches no pod. When applying to a cluster, the object is kept and may
// match later workloads.
func (d *document) selectsNothing(line int) {
	if d.all.cluster == nil {
		d.note(line, differs, "selector: it matches no pod in these files, and has no effect; if it should, name the workload's file beside %s", d.place.File)
	} else if !d.all.editing { // skip for API edits, because Helm creates Services before their pods
		d.note(line, differs, "selector: it matches no pod yet, and takes effect when a manifest with such pods is run")
	}
}
