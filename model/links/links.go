// Package links says what uses what. It derives that from jobs, and stores nothing.
//
// A link is stated (depends_on, uses, an attached database) or inferred (a route's forward_auth, a template that looks a service up,
// a Connect upstream, an outbound rule). Only stated links order starts and stops, so a circle of inferred ones blocks nothing.
//
// Example:
//
//	for _, l := range links.Of(job) {
//		for _, p := range l.Providers(snap) {
//			fmt.Println(l.User.Group, l.Source, p.Job.ID) // web uses search
//		}
//	}
package links

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Source says where a link is stated.
type Source string

// The sources. Those of Compose files are DependsOn.
const (
	DependsOn Source = "depends_on"
	Uses      Source = "uses"
	// Attachment leads to a database, whether a command or a uses block has made it.
	Attachment  Source = "database"
	ForwardAuth Source = "forward_auth"
	Template    Source = "template"
	Upstream    Source = "upstream"
	Policy      Source = "network_policy"
)

// Target is what a link names: a job or a service.
type Target struct {
	Namespace string
	Job       string
	// Service is in lower case.
	Service string
}

// Link leads from a group to what it uses.
type Link struct {
	User model.GroupKey
	Target
	// Group narrows Job to one of its groups. Port is 0 unless the link names one.
	Group  string
	Port   int
	Source Source
	// Dependency is the block of a DependsOn link.
	Dependency *model.Dependency
	// Optional is set if the user does without a provider that is absent or has failed.
	Optional bool
}

// Orders reports whether the user starts after the provider, and stops before it.
func (l Link) Orders() bool {
	return l.Source == DependsOn || l.Source == Uses || l.Source == Attachment
}

// Lasts reports whether the link is to something that has to keep running.
func (l Link) Lasts() bool {
	awaitsEnd := l.Dependency != nil && l.Dependency.Asks() == model.ConditionCompleted
	return l.Orders() && !awaitsEnd || l.Source == ForwardAuth
}

// Needs reports whether the user fails while its provider is down.
func (l Link) Needs() bool { return l.Lasts() && !l.Optional }

// Text names the target for the user's authors: "group db", "job postgres", "service search in namespace platform".
func (l Link) Text(user *model.Job) string {
	text := "job " + l.Job
	switch {
	case l.Dependency != nil:
		return user.DependencyText(l.Dependency)
	case l.Source == Attachment:
		text = "database " + l.Job
	case l.Service != "":
		text = "service " + l.Service
	}
	if l.Namespace != l.User.Namespace {
		text += " in namespace " + l.Namespace
	}
	return text
}

// Of returns the links of all groups of a job.
func Of(job *model.Job) (all []Link) {
	for _, g := range job.TaskGroups {
		all = append(all, OfGroup(job, g)...)
	}
	return all
}

// OfGroup returns the stated and the inferred links of a group.
func OfGroup(job *model.Job, g *model.TaskGroup) []Link {
	return append(Stated(job, g), inferred(job, g)...)
}

// HasStated reports whether a job, which may be nil, has a link that orders it.
func HasStated(job *model.Job) bool {
	if job == nil {
		return false
	}
	hasUses := slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return len(g.Uses) > 0 })
	return hasUses || job.HasDependencies() || slices.ContainsFunc(job.Settings, func(s *model.Setting) bool { return s.Database != "" })
}

// Stated returns the links that order a group.
func Stated(job *model.Job, g *model.TaskGroup) []Link {
	b := newBuilder(job, g)
	isOptional := func(label string) bool {
		return label != "" && slices.Contains(strings.Split(job.Meta[model.MetaOptional], ","), label)
	}
	for _, d := range job.DependenciesOf(g) {
		id := job.DependencyTarget(d)
		b.add(Link{Source: DependsOn, Target: Target{Namespace: id.Namespace, Job: id.ID}, Group: d.GroupName(), Dependency: d, Optional: isOptional(d.Name)})
	}
	for _, s := range job.Settings {
		if s.Database != "" && s.Group == g.Name {
			b.add(Link{Source: Attachment, Target: Target{Job: s.Database}})
		}
	}
	for _, u := range ServiceUses(job, g) {
		b.add(Link{Source: Uses, Target: Target{Namespace: u.Namespace, Service: u.Name}, Optional: isOptional(u.Name)})
	}
	return b.links
}

// OfUse returns the link of a uses block that names a service.
func OfUse(job *model.Job, g *model.TaskGroup, u *model.Use) Link {
	b := newBuilder(job, g)
	b.add(Link{Source: Uses, Target: Target{Namespace: u.Namespace, Service: u.Name}})
	return b.links[0]
}

// ServiceUses returns those of a group's uses blocks that have not attached a database.
func ServiceUses(job *model.Job, g *model.TaskGroup) []*model.Use {
	return seq.Select(g.Uses, func(u *model.Use) bool {
		attaches := func(s *model.Setting) bool { return s.Database == u.Name && s.Group == g.Name }
		return cmp.Or(u.Namespace, job.Namespace) != job.Namespace || !slices.ContainsFunc(job.Settings, attaches)
	})
}

// serviceQuery matches the calls of a template that look a service up by a literal [TAG.]NAME.
var serviceQuery = lazy.Regexp(`\{\{[^}]*?\b(?:service|nomadService(?:\s+\d+\s+\S+)?)\s+"(?:[^"|@~]*\.)?([\w-]+)["|@~]`)

func inferred(job *model.Job, g *model.TaskGroup) []Link {
	b := newBuilder(job, g)
	for _, s := range g.EachService {
		for _, r := range s.Routes {
			if r != nil && r.ForwardAuth != nil {
				name, port := r.ForwardAuth.Service()
				number, _ := strconv.Atoi(port) // 0 for none
				b.add(Link{Source: ForwardAuth, Target: Target{Service: name}, Port: number})
			}
		}
		for _, u := range seq.Flatten[map[string]any](s.ConnectPart("SidecarService", "Proxy", "Upstreams")) {
			name, _ := u["DestinationName"].(string)
			b.add(Link{Source: Upstream, Target: Target{Service: name}})
		}
	}
	for _, t := range g.Tasks {
		for _, f := range t.Templates {
			if !strings.Contains(f.EmbeddedTmpl, "ervice") { // most have none, and this is much faster than the pattern
				continue
			}
			for _, match := range serviceQuery().FindAllStringSubmatch(f.EmbeddedTmpl, maxPerTemplate) {
				b.add(Link{Source: Template, Target: Target{Service: match[1]}})
			}
		}
	}
	if g.NetworkPolicy != nil && g.NetworkPolicy.Outbound != nil {
		for _, r := range g.NetworkPolicy.Outbound.Allow {
			b.addRule(r)
		}
	}
	return b.links
}

// maxPerTemplate bounds the links of one template.
const maxPerTemplate = 64

// builder collects the links of one group, each once.
type builder struct {
	user  model.GroupKey
	links []Link
	seen  map[Link]bool
}

func newBuilder(job *model.Job, g *model.TaskGroup) builder {
	return builder{user: model.GroupKey{Namespace: job.Namespace, Job: job.ID, Group: g.Name}}
}

func (b *builder) add(l Link) {
	l.User, l.Namespace, l.Service = b.user, cmp.Or(l.Namespace, b.user.Namespace), strings.ToLower(l.Service)
	if l.Job+l.Service != "" && !b.seen[l] {
		b.links = append(b.links, l)
		seq.Put(&b.seen, l, true)
	}
}

// addRule adds the link of an outbound rule, if that names one job or service.
func (b *builder) addRule(r *model.NetworkRule) {
	if r == nil || r.Namespace == model.AllNamespaces || r.NamespaceLabels != "" {
		return
	}
	l := Link{Source: Policy, Target: Target{Namespace: r.Namespace, Service: r.Service}}
	if r.Service == "" && r.Job != "*" {
		l.Job, l.Group = r.Job, r.Group
	}
	if len(r.Ports) == 1 {
		number, _, _ := strings.Cut(r.Ports[0], "/")
		l.Port, _ = strconv.Atoi(number) // 0 for a range
	}
	b.add(l)
}
