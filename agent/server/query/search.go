package query

import (
	"cmp"
	"context"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Search contexts, as clients of the API name them.
const (
	contextAll         = "all"
	contextJobs        = "jobs"
	contextEvals       = "evals"
	contextAllocs      = "allocs"
	contextNodes       = "nodes"
	contextDeployments = "deployment"
	contextPools       = "node_pools"
	contextNamespaces  = "namespaces"
	contextVariables   = "vars"
	contextVolumes     = "volumes"
	contextPlugins     = "plugins"
	contextGroups      = "groups"
	contextTasks       = "tasks"
	contextServices    = "services"
	contextImages      = "images"
	contextCommands    = "commands"
	contextClasses     = "classes"
)

// aliases are alternative names that API clients use for search contexts (the kinds of object to search).
var aliases = map[string]string{"": contextAll, "deployments": contextDeployments, "allocations": contextAllocs}

// prefixContexts lists the kinds of object that a prefix search covers, in the order in which they are searched.
var prefixContexts = []string{
	contextAllocs, contextDeployments, contextEvals, contextJobs, contextNodes, contextPools, contextNamespaces, contextVariables,
	contextVolumes, contextPlugins,
}

// search finds IDs by prefix or, in a fuzzy search, names by substring.
func (q *Queries) search(ctx context.Context, r *msg.SearchRequest) (*msg.SearchResponse, error) {
	if err := hasRules(ctx, "the right to read what is searched"); err != nil {
		return nil, err
	}
	wanted := cmp.Or(aliases[r.Context], r.Context)
	topics := table(state.TableConfig) // a search never blocks
	plain := r.QueryOptions
	plain.MinIndex = 0
	return run(ctx, q, &plain, topics,
		func(snap *state.Snapshot) (result[msg.SearchResponse], error) {
			f := finding{
				ctx: ctx, o: &r.QueryOptions, text: r.Text,
				resp: &msg.SearchResponse{Matches: map[string][]msg.SearchMatch{}, Truncations: map[string]bool{}},
			}
			known := false
			for _, c := range q.searchable() {
				if wanted == contextAll || wanted == c {
					known = true
					f.collect(c, f.candidates(snap, c, r.Fuzzy))
				}
			}
			if r.Fuzzy {
				known = f.fuzzy(snap, wanted) || known
			}
			if !known {
				return result[msg.SearchResponse]{}, model.Errorf(model.CodeInvalid,
					"context must be one of %s or all; got %q", strings.Join(q.searchable(), ", "), r.Context)
			}
			return result[msg.SearchResponse]{f.resp, snap.Index(), ""}, nil
		})
}

// finding holds the state of one search.
type finding struct {
	ctx  context.Context
	o    *msg.QueryOptions
	text string
	resp *msg.SearchResponse
}

// add records a match. It returns false if that search context already has the maximum number of matches.
func (f *finding) add(context string, m msg.SearchMatch) bool {
	if len(f.resp.Matches[context]) >= msg.SearchLimit {
		f.resp.Truncations[context] = true
		return false
	}
	f.resp.Matches[context] = append(f.resp.Matches[context], m)
	return true
}

func (f *finding) collect(context string, found iter.Seq[msg.SearchMatch]) {
	f.resp.Matches[context] = []msg.SearchMatch{}
	f.resp.Truncations[context] = false
	for m := range found {
		if !f.add(context, m) {
			return
		}
	}
}

// candidates yields the objects of a search context whose ID starts with the text or, in a fuzzy search, whose
// name contains it.
func (f *finding) candidates(snap *state.Snapshot, context string, fuzzy bool) iter.Seq[msg.SearchMatch] {
	r := state.Range{Namespace: namespaceOf(f.o), Prefix: f.text}
	switch context {
	case contextAllocs:
		if fuzzy {
			rows := permitted(f.ctx, readJob, snap.Allocs(state.Range{Namespace: r.Namespace}))
			return named(f.text, rows, func(a *model.Allocation) (string, []string) { return a.Name, []string{a.Namespace, a.ID} })
		}
		return ids(permitted(f.ctx, readJob, snap.Allocs(r)), func(a *model.Allocation) string { return a.ID })
	case contextDeployments:
		return ids(permitted(f.ctx, readJob, snap.Deployments(r)), func(d *model.Deployment) string { return d.ID })
	case contextEvals:
		return ids(permitted(f.ctx, readJob, snap.Evals(r)), func(e *model.Evaluation) string { return e.ID })
	case contextJobs:
		if fuzzy {
			rows := permitted(f.ctx, seeJob, snap.Jobs(state.Range{Namespace: r.Namespace}))
			return named(f.text, rows, func(j *model.Job) (string, []string) { return j.Name, []string{j.Namespace, j.ID} })
		}
		return ids(permitted(f.ctx, seeJob, snap.Jobs(r)), func(j *model.Job) string { return j.ID })
	case contextNodes:
		if fuzzy {
			return named(f.text, f.nodes(snap, state.Range{}), func(n *model.Node) (string, []string) { return n.Name, []string{n.ID} })
		}
		return ids(f.nodes(snap, r), func(n *model.Node) string { return n.ID })
	case contextVariables:
		return f.variables(snap, r, fuzzy)
	case contextVolumes:
		return ids(permitted(f.ctx, msg.CSIVolumeList.Needs, snap.CSIVolumes(r)), func(v *model.CSIVolume) string { return v.ID })
	case contextPlugins:
		return ids(f.plugins(snap), func(p *model.CSIPlugin) string { return p.ID })
	case contextPools:
		return ids(permitted(f.ctx, seePool, snap.NodePools(r)), func(p *model.NodePool) string { return p.Name })
	default:
		return ids(permitted(f.ctx, seeNamespace, snap.Namespaces(r)), func(n *tenancy.Namespace) string { return n.Name })
	}
}

// ids converts rows to matches that have only an ID.
func ids[T any](rows iter.Seq[*T], id func(*T) string) iter.Seq[msg.SearchMatch] {
	return func(yield func(msg.SearchMatch) bool) {
		for row := range rows {
			if !yield(msg.SearchMatch{ID: id(row)}) {
				return
			}
		}
	}
}

// fuzzy searches node classes, and the names inside jobs: groups, tasks, services, images and commands. It returns false if the
// search context is none of these.
func (f *finding) fuzzy(snap *state.Snapshot, wanted string) bool {
	inside := map[string]bool{
		contextGroups: true, contextTasks: true, contextServices: true, contextImages: true, contextCommands: true,
		contextClasses: true,
	}
	if wanted != contextAll && wanted != contextJobs && !inside[wanted] {
		return false
	}
	skip := func(context string) bool { return inside[wanted] && wanted != context }
	text := strings.ToLower(f.text)
	match := func(context, name string, scope ...string) {
		if name != "" && !skip(context) && strings.Contains(strings.ToLower(name), text) {
			f.add(context, msg.SearchMatch{ID: name, Scope: scope})
		}
	}
	for j := range permitted(f.ctx, readJob, snap.Jobs(state.Range{Namespace: namespaceOf(f.o)})) {
		matchJob(j, match)
	}
	classes := map[string]bool{}
	for n := range f.nodes(snap, state.Range{}) {
		if n.NodeClass != "" && !classes[n.NodeClass] {
			classes[n.NodeClass] = true
			match(contextClasses, n.NodeClass, n.ID)
		}
	}
	return true
}

// matchJob calls match for each searchable name in a job.
func matchJob(j *model.Job, match func(context, name string, scope ...string)) {
	for _, g := range j.TaskGroups {
		match(contextGroups, g.Name, j.Namespace, j.ID)
		for _, s := range g.Services {
			match(contextServices, s.Name, j.Namespace, j.ID, g.Name)
		}
		for _, t := range g.Tasks {
			match(contextTasks, t.Name, j.Namespace, j.ID, g.Name)
			for _, s := range t.Services {
				match(contextServices, s.Name, j.Namespace, j.ID, g.Name, t.Name)
			}
			if image, ok := t.Config["image"].(string); ok {
				match(contextImages, image, j.Namespace, j.ID, g.Name, t.Name)
			}
			if command, ok := t.Config["command"].(string); ok {
				match(contextCommands, command, j.Namespace, j.ID, g.Name, t.Name)
			}
		}
	}
}

// named yields a match for each row whose name contains text, ignoring case.
func named[T any](text string, rows iter.Seq[*T], describe func(*T) (name string, scope []string)) iter.Seq[msg.SearchMatch] {
	text = strings.ToLower(text)
	return func(yield func(msg.SearchMatch) bool) {
		for row := range rows {
			name, scope := describe(row)
			if strings.Contains(strings.ToLower(name), text) && !yield(msg.SearchMatch{ID: name, Scope: scope}) {
				return
			}
		}
	}
}
