package timeline

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/timeline"
)

// History stores events.
type History interface {
	// Events visits the events of a time, oldest first, until visit returns false.
	Events(ctx context.Context, from, to int64, visit func(*timeline.Event) bool) ([]timeline.Gap, error)
	// Note stores an event that is no change of the state.
	Note(e timeline.Event)
}

// AuditReader reads the audit log of one server.
type AuditReader func(context.Context, *timeline.AuditQuery) (*timeline.Audit, error)

// Handlers answers questions about the past.
type Handlers struct {
	Store   *state.Store
	History History
	// Servers returns all servers, including this one.
	Servers func() []Server
	Audit   AuditReader
	Now     func() time.Time
	Logger  *slog.Logger
}

// Register adds the handlers.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.TimelineRead, h.read)
	rpc.Handle(srv, msg.TimelineNote, func(_ context.Context, e *timeline.Event) (*msg.Empty, error) {
		h.History.Note(*e)
		return &msg.Empty{}, nil
	})
	rpc.Handle(srv, msg.AuditList, h.audit)
	rpc.Handle(srv, msg.AuditRead, h.Audit)
}

// complete checks a range, and fills in its defaults.
func complete(r timeline.Range, now time.Time) (timeline.Range, error) {
	if r.Until == 0 {
		r.Until = now.UnixNano()
	}
	r.Since = cmp.Or(r.Since, r.Until-int64(timeline.DefaultSpan))
	r.Limit = cmp.Or(r.Limit, timeline.DefaultLimit)
	switch {
	case r.Limit < 0 || r.Limit > timeline.MaxLimit:
		return r, model.Errorf(model.CodeInvalid, "limit is %d: it must be 1 to %d", r.Limit, timeline.MaxLimit)
	case r.Since > r.Until:
		return r, model.Errorf(model.CodeInvalid, "since (%s) is later than until (%s)", moment(r.Since), moment(r.Until))
	}
	return r, nil
}

func moment(at int64) string { return time.Unix(0, at).UTC().Format(time.RFC3339) }

func (h *Handlers) read(ctx context.Context, r *msg.TimelineQuery) (*timeline.Timeline, error) {
	span, err := complete(r.Query.Range, h.Now())
	if err != nil {
		return nil, err
	}
	s, err := newSelection(h.Store.Snapshot(), rpc.PrincipalOf(ctx), r.RequestNamespace(), r.Query)
	if err != nil {
		return nil, err
	}
	f := newFolder(span.Limit)
	gaps, err := h.History.Events(ctx, span.Since, span.Until, func(e *timeline.Event) bool {
		if s.wants(e) {
			f.add(e)
		}
		return ctx.Err() == nil
	})
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	if err := s.unknown(span); err != nil {
		return nil, err
	}
	out := &timeline.Timeline{Since: span.Since, Until: span.Until, Events: f.events(), Gaps: gaps}
	out.CutAt = f.cutAt
	for i := range out.Events {
		if e := &out.Events[i]; !s.rightsIn(e.Namespace).logs {
			e.Output = ""
		}
	}
	return out, nil
}

// selection decides which events a caller gets.
type selection struct {
	timeline.Query
	snap      *state.Snapshot
	who       *acl.Principal
	namespace string
	// namespaceFound is set once an event of the namespace was seen.
	namespaceFound bool
	rights         map[string]rights
	// nodes and cluster are the caller's permissions to read those.
	nodes, cluster bool

	// jobs are the present jobs that App selects. hitAs has the values of Event.Hit that stand for it.
	jobs  []*model.Job
	hitAs map[string]bool
	// awaited has the nodes whose last event hit the app, so that their return is told too.
	awaited map[string]bool
	// used caches whether the jobs use a variable or volume, by the subject of its events.
	used map[string]bool
	// appNames and nodeNames have what the caller could have asked for. They are only needed until the name is found.
	appNames, nodeNames map[string]bool
	appFound, nodeFound bool
}

// rights are a caller's in one namespace.
type rights struct {
	jobs, logs, volumes bool
}

func newSelection(snap *state.Snapshot, who *acl.Principal, namespace string, q timeline.Query) (*selection, error) {
	s := &selection{
		Query: q, snap: snap, who: who, namespace: namespace, rights: map[string]rights{},
		nodes: who.May(acl.Node, "", acl.Read), cluster: who.May(acl.Operator, "", acl.Read),
		hitAs: map[string]bool{}, awaited: map[string]bool{}, used: map[string]bool{}, appNames: map[string]bool{}, nodeNames: map[string]bool{},
		appFound: q.App == "", nodeFound: q.Node == "",
	}
	for _, kind := range q.Kinds {
		if !slices.Contains(timeline.Kinds, kind) {
			return nil, model.Errorf(model.CodeInvalid, "%.40q is no kind of event: there are %s", kind, strings.Join(timeline.Kinds, ", "))
		}
	}
	if err := s.permit(); err != nil {
		return nil, err
	}
	if q.App != "" {
		s.findApp()
	}
	if q.Node != "" {
		for n := range snap.Nodes(state.Range{}) {
			s.onNode(n.Name, n.ID)
		}
	}
	return s, nil
}

// permit refuses a caller who could get no event at all, and would take the empty answer for a quiet day.
func (s *selection) permit() error {
	readJob := rpc.Can(acl.Namespace, acl.ReadJob)
	switch {
	case s.Node != "" && !s.nodes:
		return rpc.Can(acl.Node, acl.Read).Check(s.who, "")
	case s.namespace == model.AllNamespaces && s.App != "":
		return model.Errorf(model.CodeInvalid, "an app is in one namespace: name that instead of *")
	case s.App == "" && (s.nodes || s.cluster):
		return nil
	case s.namespace != model.AllNamespaces:
		return readJob.Check(s.who, s.namespace)
	}
	for ns := range s.snap.Namespaces(state.Range{}) {
		if s.rightsIn(ns.Name).jobs {
			return nil
		}
	}
	return rpc.Denied(s.who, readJob.String()+", node:read or operator:read")
}

func (s *selection) rightsIn(namespace string) rights {
	r, known := s.rights[namespace]
	if known {
		return r
	}
	may := func(anyOf ...acl.Capability) bool { return rpc.Can(acl.Namespace, anyOf...).Allows(s.who, namespace) }
	r = rights{jobs: may(acl.ReadJob), logs: may(acl.ReadLogs, acl.ReadFS), volumes: may(acl.HostVolumeRead, acl.CSIReadVolume)}
	s.rights[namespace] = r
	return r
}

func (s *selection) findApp() {
	if launch := s.snap.Job(s.namespace, s.App); launch != nil {
		s.App = cmp.Or(launch.ParentID, s.App)
	}
	s.jobs = s.jobsNamed(s.App)
	if t, err := s.snap.FindTarget(s.namespace, s.App); len(s.jobs) == 0 && err == nil { // the name of a service
		s.App, s.jobs = t.App, s.jobsNamed(t.App)
	}
	s.hitAs[s.namespace+"/"+s.App] = true
	for _, job := range s.jobs {
		s.hitAs[s.namespace+"/"+apps.NameOf(job)] = true
	}
	s.appFound = len(s.jobs) > 0
}

// jobsNamed returns the job and the jobs of the app that have a name.
func (s *selection) jobsNamed(name string) []*model.Job {
	jobs := slices.Collect(s.snap.JobsOfApp(s.namespace, name))
	seq.AddOnce(&jobs, s.snap.Job(s.namespace, name))
	return seq.Select(jobs, func(job *model.Job) bool { return job != nil && job.ParentID == "" })
}

func (s *selection) wants(e *timeline.Event) bool {
	if e.Namespace != "" && e.Namespace != s.namespace && s.namespace != model.AllNamespaces || !s.visible(e) {
		return false
	}
	s.namespaceFound = s.namespaceFound || e.Namespace == s.namespace
	ofApp := s.App == "" || s.ofApp(e)
	onNode := s.Node == "" || s.onNode(e.Node, e.NodeID)
	switch {
	case !ofApp || !onNode:
		return false
	case len(s.Kinds) > 0:
		return slices.Contains(s.Kinds, e.Kind)
	}
	return e.Kind != timeline.Instance || s.App != "" || s.Node != ""
}

func (s *selection) visible(e *timeline.Event) bool {
	switch {
	case s.who.Management:
		return true
	case e.Kind == timeline.Setting || e.Kind == timeline.Certificate && e.Namespace == "": // they name what belongs to any team
		return false
	case e.Namespace == "" && e.NodeID != "":
		return s.nodes
	case e.Namespace == "":
		return s.cluster
	}
	r := s.rightsIn(e.Namespace)
	switch {
	case !r.jobs || !s.snap.Reaches(s.who, e.Namespace, e.NamespaceID, e.Index):
		return false
	case e.Kind == timeline.Variable:
		return s.who.MayVariable(e.Namespace, e.Object, acl.List)
	}
	return e.Kind != timeline.Volume || r.volumes
}

func (s *selection) ofApp(e *timeline.Event) bool {
	switch {
	case e.Namespace == "":
		hit := slices.ContainsFunc(e.Hit, func(app string) bool { return app == everyApp || s.hitAs[app] })
		follows := s.awaited[e.NodeID] && e.Kind == timeline.Node
		if e.Kind == timeline.Node {
			s.awaited[e.NodeID] = hit
		}
		return hit || follows
	case e.App == s.App || e.Job == s.App:
		s.appFound = true
		if e.Kind == timeline.Change && e.App != s.App {
			s.hitAs[e.Namespace+"/"+e.App] = true
		}
		return true
	case e.Kind == timeline.Release:
		return s.hitAs[e.Namespace+"/"+e.App]
	case e.Object != "":
		return s.uses(e)
	case !s.appFound && e.App != "":
		s.appNames[e.App] = true
	}
	return false
}

// uses reports whether the app's present jobs read an event's variable, or mount its volume.
func (s *selection) uses(e *timeline.Event) bool {
	used, known := s.used[e.Subject]
	if known {
		return used
	}
	for _, job := range s.jobs {
		used = used || e.Kind == timeline.Variable && apps.Reads(job, e.Object)
		for _, g := range job.TaskGroups {
			for _, v := range g.Volumes {
				used = used || e.Kind == timeline.Volume && (e.Object == v.Source || strings.HasPrefix(e.Object, v.Source+"["))
			}
		}
	}
	s.used[e.Subject] = used
	return used
}

// minIDPrefix is the fewest characters that are taken for the beginning of a node's ID, since a name may look like one.
const minIDPrefix = 8

func (s *selection) onNode(name, id string) bool {
	if name == s.Node || len(s.Node) >= minIDPrefix && strings.HasPrefix(id, s.Node) {
		s.nodeFound = true
		return true
	}
	if !s.nodeFound && name != "" {
		s.nodeNames[name] = true
	}
	return false
}

// unknown returns an error if neither the present nor the events have the namespace, app or node that was asked for.
func (s *selection) unknown(span timeline.Range) error {
	what, names := fmt.Sprintf("no node is named %.80q", s.Node), s.nodeNames
	switch {
	case !s.namespaceFound && s.namespace != model.AllNamespaces && s.snap.Namespace(s.namespace) == nil:
		what, names = fmt.Sprintf("no namespace is named %.80q", s.namespace), nil
	case !s.appFound:
		for job := range s.snap.JobsIn(s.namespace) {
			s.appNames[apps.NameOf(job)] = true
		}
		what, names = fmt.Sprintf("no app, job or service in namespace %q is named %.80q", s.namespace, s.App), s.appNames
	case s.nodeFound:
		return nil
	}
	advice := "Look further back for one that is gone"
	if len(names) > 0 {
		advice += ", or choose from: " + strings.Join(seq.Abridge(seq.SortedKeys(names), 20), ", ")
	}
	return model.Errorf(model.CodeNotFound, "%s, now or from %s to %s. %s", what, moment(span.Since), moment(span.Until), advice)
}
