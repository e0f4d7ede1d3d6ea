package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
)

func (s *Server) objectRoutes() []Route {
	return []Route{
		get("/v1/objects", "List the Kubernetes objects that a namespace's jobs are converted from, or write such objects with their jobs, variables and "+
			"policies in one transaction. Each part needs its own permission.", s.listObjects).
			unpaged().ofNamespace(isErrorIfStrict).with(http.MethodPut, s.writeObjects),
		put("/v1/apply/commit", "Carry out a finished plan of steppe apply in one transaction, or with `DryRun` check it.", s.writeObjects),
	}
}

func (s *Server) listObjects(q *request) (any, error) {
	out, err := callRead(q, &msg.ObjectsList, q.status())
	if err != nil {
		return nil, err
	}
	list := api.ObjectList{Basis: out.Basis, Commits: out.Commits, Releases: out.Releases, Deploys: out.Deploys, BindsLate: out.BindsLate,
		Stacks: out.Stacks, Objects: make([]api.StoredObject, len(out.Objects))}
	for i, o := range out.Objects {
		list.Objects[i] = api.StoredObject{
			Object:  api.Object{Namespace: o.Key.Namespace, Kind: o.Key.Kind, Name: o.Key.Name, Manifest: string(o.Manifest), Job: o.Job, Memo: o.Memo},
			Waiting: o.Waiting, Managed: len(o.Managers) > 0, ModifyIndex: o.ModifyIndex,
		}
	}
	return list, nil
}

// objectsBody is an api.ObjectsWrite whose jobs are not yet decoded.
type objectsBody struct {
	Bases          []kube.Basis
	Put            []api.Object
	Delete         []api.ObjectRef
	Jobs           []registerBody
	Purge          []model.NamespacedID
	Variables      []api.ObjectVariable
	Policies       []policy.Policy
	DeletePolicies []model.NamespacedID
	Namespaces     []*tenancy.Namespace
	Custom         []kube.Custom
	Set            *sets.Change
	Unpruned       []model.NamespacedID
	Guess          *sets.Guess
	Release        *apps.Intent
	DryRun         bool
}

func (s *Server) writeObjects(q *request) (any, error) {
	var body objectsBody
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	req, warnings, err := q.objectsRequest(&body)
	if err != nil {
		return nil, err
	}
	req.WriteOptions = q.writeOptions() // after the jobs, which may name the region
	nameForAudit(req)
	out, err := callWrite(q, &msg.ObjectsWrite, req)
	if err != nil {
		return nil, err
	}
	written := api.ObjectsWritten{Stale: out.Stale, Custom: out.Custom, Bases: orEmpty(out.Bases), Jobs: []*api.Registered{}, Warnings: orEmpty(out.Warnings)}
	written.Release = out.Release
	written.Notes = out.Notes
	fillRelease(written.Release)
	for i, job := range out.Jobs {
		if job.Warnings != "" {
			warnings[i] = append(warnings[i], job.Warnings)
		}
		written.Jobs = append(written.Jobs, &api.Registered{
			EvalID: job.EvalID, EvalCreateIndex: job.EvalCreateIndex, JobModifyIndex: job.JobModifyIndex,
			Index: job.Index, Warnings: warningText(warnings[i]), Note: strings.Join(job.Notes, "\n"),
		})
	}
	return written, nil
}

// objectsRequest converts a body. It also returns the warnings from decoding each job.
func (q *request) objectsRequest(body *objectsBody) (req *msg.ObjectsWriteRequest, warnings [][]string, err error) {
	if slices.Contains(body.Namespaces, nil) {
		return nil, nil, bad("one of Namespaces is null")
	}
	req = &msg.ObjectsWriteRequest{
		Op: "apply", Plan: true, Bases: body.Bases, Namespaces: body.Namespaces, Set: body.Set, DryRun: body.DryRun,
		Unpruned: body.Unpruned, Guess: body.Guess,
	}
	if body.Release != nil {
		req.Release = body.Release
		req.Release.Namespace = q.partNamespace(body.Release.Namespace)
	}
	if body.DryRun {
		req.Op = "check"
	}
	warnings, err = q.addJobs(req, body.Jobs)
	if err != nil {
		return nil, nil, err
	}
	if err := q.addObjects(req, body); err != nil {
		return nil, nil, err
	}
	q.addParts(req, body)
	return req, warnings, nil
}

// partNamespace returns named if it is set, or else the request's namespace, or else the default one.
func (q *request) partNamespace(named string) string {
	return cmp.Or(named, q.query.Namespace, model.DefaultNamespace)
}

// addJobs adds the registrations, and returns the warnings from decoding each job.
func (q *request) addJobs(req *msg.ObjectsWriteRequest, jobs []registerBody) (warnings [][]string, err error) {
	size := 0
	for _, one := range jobs {
		job, own, err := q.job(one)
		if err != nil {
			return nil, err
		}
		size += job.Msgsize()
		if size > maxDecodedJobBytes {
			return nil, bad("with their defaults the jobs have more than %d MiB: write fewer at once", maxDecodedJobBytes>>20)
		}
		job.Namespace = q.partNamespace(job.Namespace)
		warnings = append(warnings, own)
		req.Jobs = append(req.Jobs, msg.JobRegisterRequest{
			WriteOptions: msg.WriteOptions{Namespace: job.Namespace}, Job: job, Submission: one.Submission,
			EnforceIndex: one.EnforceIndex, JobModifyIndex: one.JobModifyIndex,
			PreserveCounts: one.PreserveCounts, PreserveResources: one.PreserveResources, KeepScaled: one.KeepScaled, EvalPriority: one.EvalPriority,
			KeepSettings: one.KeepSettings, Force: one.forces(),
		})
	}
	return warnings, nil
}

func (q *request) objectKey(namespace, kind, name string) (kube.Key, error) {
	key, ok := kube.KeyOf(q.partNamespace(namespace), kind, name)
	if !ok {
		return key, bad("objects of the kind %q are not converted: write them with kubectl", kind)
	}
	return key, nil
}

func (q *request) addObjects(req *msg.ObjectsWriteRequest, body *objectsBody) error {
	for _, o := range body.Put {
		key, err := q.objectKey(o.Namespace, o.Kind, o.Name)
		if err != nil {
			return err
		}
		row := kube.Object{Key: key, Manifest: []byte(o.Manifest), Job: o.Job, Memo: o.Memo, Waiting: o.WaitsFor}
		req.Put = append(req.Put, msg.ObjectPut{Object: row, Overwrite: true})
	}
	for _, ref := range body.Delete {
		key, err := q.objectKey(ref.Namespace, ref.Kind, ref.Name)
		if err != nil {
			return err
		}
		req.Delete = append(req.Delete, kube.Ref{Key: key, ModifyIndex: ref.ModifyIndex})
	}
	return nil
}

// addParts adds the purges, variables, policies and custom objects.
func (q *request) addParts(req *msg.ObjectsWriteRequest, body *objectsBody) {
	in := func(namespace string) msg.WriteOptions {
		return msg.WriteOptions{Namespace: q.partNamespace(namespace)}
	}
	for _, id := range body.Purge {
		req.Purge = append(req.Purge, msg.JobDeregisterRequest{WriteOptions: in(id.Namespace), JobID: id.ID, Purge: true})
	}
	for _, v := range body.Variables {
		req.Variables = append(req.Variables, msg.VariableRequest{WriteOptions: in(v.Namespace), Path: v.Path, Items: v.Items, CAS: v.CAS})
	}
	for _, p := range body.Policies {
		p.Namespace = q.partNamespace(p.Namespace)
		req.Policies = append(req.Policies, p)
	}
	for _, o := range body.Custom {
		o.Namespace = q.partNamespace(o.Namespace)
		req.Custom = append(req.Custom, o)
	}
	for _, id := range body.DeletePolicies {
		req.DeletePolicies = append(req.DeletePolicies, msg.NameRequest{WriteOptions: in(id.Namespace), Name: id.ID})
	}
}

// nameForAudit lists the objects that a request changes, for the audit log, which truncates a long list.
func nameForAudit(req *msg.ObjectsWriteRequest) {
	var names []string
	add := func(namespace, kind, name string) {
		if len(names) == 0 {
			req.Namespace = namespace
		} else if namespace != req.Namespace {
			kind = namespace + "/" + kind
		}
		names = append(names, fmt.Sprint(kind, "/", name))
	}
	for _, r := range req.Jobs {
		add(r.Namespace, "job", r.Job.ID)
	}
	for _, r := range req.Purge {
		add(r.Namespace, "-job", r.JobID)
	}
	for _, r := range req.Variables {
		add(r.Namespace, "variable", r.Path)
	}
	for _, p := range req.Policies {
		add(p.Namespace, "policy", p.Name)
	}
	for _, r := range req.DeletePolicies {
		add(r.Namespace, "-policy", r.Name)
	}
	for _, ref := range req.Delete {
		add(ref.Key.Namespace, "-"+ref.Key.Kind, ref.Key.Name)
	}
	for i := range req.Put {
		key := req.Put[i].Object.Key
		add(key.Namespace, key.Kind, key.Name)
	}
	for _, o := range req.Custom {
		add(o.Namespace, o.Kind, o.Name)
	}
	for _, n := range req.Namespaces {
		add(n.Name, "namespace", n.Name)
	}
	req.Name = strings.Join(names, ",")
}
