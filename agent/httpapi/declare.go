package httpapi

import (
	"cmp"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kinds"
)

func (s *Server) declareRoutes() []Route {
	return []Route{
		put("/v1/declared/plan", "Say what applying objects of any kinds would change, and with `Forecast` what would follow. It writes nothing.",
			s.serveChange(&msg.DeclarePlan)),
		put("/v1/declared/apply", "Apply objects of any kinds: all of them, or none. Each needs the permission of its own command.",
			s.serveChange(&msg.DeclareApply)),
		put("/v1/declared/export", "List all that was set up and that the token may read, with its secrets sealed. `set=NAMESPACE/NAME` names their set.",
			s.export),
		get("/v1/declared/forms", "Describe the kinds that can be edited, or that of `kind`, with the objects that the token may read.", s.listForms),
		get("/v1/declared/object", "Read the object of a `kind` and `name` with its secrets sealed, and the `Version` for an `Edit` of it.", s.readDeclared),
		put("/v1/declared/open", "Open a sealed value of a Compose or Kubernetes file, for a token that may apply it and read it back.", s.openValue),
		get("/v1/declared/key", "Read the public key with which values are sealed for this cluster.", s.sealingKey),
	}
}

// changeBody is an api.Change whose jobs are not yet decoded.
type changeBody struct {
	Options kinds.Options
	Objects []kinds.Object
	Jobs    []struct {
		registerBody
		From string
	}
	Files     []kinds.File
	Converted []objectsBody
	Sources   []kinds.Source
}

// maxChangeBytes leaves room in a message to the leader.
const maxChangeBytes = 40 << 20

func (s *Server) serveChange(method *rpc.Method[msg.DeclareRequest, msg.DeclareResponse]) func(*request) (any, error) {
	return func(q *request) (any, error) {
		var body changeBody
		if err := q.bodyWithin(&body, false, maxChangeBytes); err != nil {
			return nil, err
		}
		req, warnings, err := q.declareRequest(&body)
		if err != nil {
			return nil, err
		}
		out, err := callWrite(q, method, req)
		if err != nil {
			return nil, err
		}
		result := &out.Result
		result.Steps, result.Warnings = orEmpty(result.Steps), append(result.Warnings, warnings...)
		for _, r := range result.Releases {
			fillRelease(r)
		}
		return result, nil
	}
}

// declareRequest converts a body. It also returns the warnings from decoding its jobs.
func (q *request) declareRequest(body *changeBody) (req *msg.DeclareRequest, warnings []string, err error) {
	req = &msg.DeclareRequest{Options: body.Options, Objects: body.Objects, Files: body.Files, Sources: body.Sources}
	var names []string
	for i, o := range req.Objects {
		if kind := kinds.Named(o.Kind); kind != nil && kind.Scope == kinds.Namespaced {
			req.Objects[i].Namespace = q.partNamespace(o.Namespace)
		}
		names = append(names, req.Objects[i].Key.String())
	}
	if edit := req.Options.Edit; edit != nil && edit.Remove {
		names = append(names, edit.Key.String())
	}
	var jobs msg.ObjectsWriteRequest
	bodies := make([]registerBody, len(body.Jobs))
	for i, j := range body.Jobs {
		bodies[i] = j.registerBody
	}
	doubts, err := q.addJobs(&jobs, bodies)
	if err != nil {
		return nil, nil, err
	}
	for i, r := range jobs.Jobs {
		req.Jobs = append(req.Jobs, msg.DeclaredJob{Register: r, From: body.Jobs[i].From})
		names = append(names, kinds.Key{Kind: kinds.KindJob, Namespace: r.Namespace, Name: r.Job.ID}.String())
		warnings = append(warnings, doubts[i]...)
	}
	for i := range body.Converted {
		w, _, err := q.objectsRequest(&body.Converted[i])
		if err != nil {
			return nil, nil, err
		}
		nameForAudit(w)
		req.Converted, names = append(req.Converted, w), append(names, w.Name)
	}
	names = append(names, seq.Map(req.Sources, kinds.Source.String)...)
	req.WriteOptions = q.writeOptions() // after the jobs, which may name the region
	req.Namespace = cmp.Or(req.Options.Set.Namespace, req.Namespace)
	req.Name = strings.Join(seq.Abridge(names, maxAuditedNames), ",")
	return req, warnings, nil
}

// maxAuditedNames is more than an entry of the audit log shows.
const maxAuditedNames = 100

func (s *Server) export(q *request) (any, error) {
	namespace, name, _ := strings.Cut(q.param("set"), "/")
	set := kinds.Key{Kind: kinds.KindSet, Namespace: namespace, Name: name}
	out, err := call(q, &msg.DeclareExport, &msg.ExportRequest{WriteOptions: q.writeOptions(), Set: set})
	if err != nil {
		return nil, err
	}
	out.Objects, out.Jobs = orEmpty(out.Objects), orEmpty(out.Jobs)
	return out, nil
}

func (s *Server) listForms(q *request) (any, error) {
	return call(q, &msg.DeclareForms, &msg.FormsRequest{Kind: q.param("kind")})
}

func (s *Server) readDeclared(q *request) (any, error) {
	key := kinds.Key{Kind: q.param("kind"), Name: q.param("name")}
	if kind := kinds.Named(key.Kind); kind != nil && kind.Scope == kinds.Namespaced {
		key.Namespace = q.partNamespace("")
	}
	return call(q, &msg.DeclareRead, &msg.ObjectQuery{Key: key})
}

func (s *Server) openValue(q *request) (any, error) {
	var body api.SealedValue
	if err := q.bodyWithin(&body, false, maxChangeBytes); err != nil {
		return nil, err
	}
	req := &msg.OpenRequest{WriteOptions: q.writeOptions(), Name: body.Key.String(), Key: body.Key, Sealed: body.Sealed}
	req.Namespace = cmp.Or(body.Key.Namespace, req.Namespace)
	out, err := call(q, &msg.DeclareOpen, req)
	if err != nil {
		return nil, err
	}
	return api.OpenedValue{Value: out.Value}, nil
}

func (s *Server) sealingKey(q *request) (any, error) {
	out, err := call(q, &msg.DeclareKey, &msg.Empty{})
	if err != nil {
		return nil, err
	}
	return api.SealingKey{PublicKey: out.PublicKey}, nil
}
