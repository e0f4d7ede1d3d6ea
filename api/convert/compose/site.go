package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/sets"
)

// These must match plugins.ProjectTag, plugins.NetworkTag and plugins.ProjectDomain, which the DNS server uses.
const projectTag, networkTag, projectDomain = "project-", "network-", sets.ProjectDomain

// Outline is the information that identifies a project among others.
type Outline struct {
	// Name is the project's name. Named is false if it only comes from the directory.
	Name  string
	Named bool
	// Dir is the absolute path of the project's directory.
	Dir      string
	Services map[string]Container
	// Volumes are the names of the project's volumes.
	Volumes []string
	// Exported is the value of ExportField.
	Exported string
}

// ExportField has the time at which steppe app export wrote a project.
const ExportField = "x-exported-at"

// Container is the image and command of a service.
type Container struct {
	Image   string
	Command []string
}

// Site describes how a project fits in among the existing jobs of its namespace.
//
// By default a job is named after its Compose service, and the service is registered in DNS under its own names. If other jobs
// already have these names, the job is named PREFIX-SERVICE, and each name is registered as NAME.PREFIX_default and
// NAME.NETWORK. Every job has these suffixes as DNS search domains, so its containers can still look up plain NAME.
type Site struct {
	// Name is the project's name, which may differ from Outline.Name.
	Name string
	// App is the name of the project's app, for which its values are sealed.
	App string
	// Prefix is unique among the projects of the namespace. The default is Name.
	Prefix string
	// Own are the jobs that the project has already, and Others the rest of the namespace.
	Own    []*model.Job
	Others []*model.JobOutline
	// Services are the names of the namespace's Kubernetes Services and workloads, which are in no job.
	Services []string
	// Stack is the last Options.Stack that was given for the project, if any.
	Stack *bool
}

// Domain returns the first DNS search domain of a project's jobs.
func Domain(prefix string) string { return strings.ToLower(prefix) + projectDomain }

func (p *project) outline() Outline {
	o := Outline{Name: p.Name, Named: p.named, Dir: p.WorkingDir, Services: map[string]Container{}, Volumes: []string{p.volumeName()}}
	o.Exported, _ = p.Extensions[ExportField].(string)
	for name, s := range p.services {
		o.Services[name] = Container{s.image(), s.Command}
	}
	for _, v := range p.Volumes {
		o.Volumes = append(o.Volumes, v.Name)
	}
	return o
}

// settle records the existing jobs and service names of the project's namespace, for lookup.
func (p *project) settle(site Site) {
	site.Prefix = cmp.Or(site.Prefix, site.Name)
	p.site = site
	p.taken, p.takenJobs = map[string][]string{}, map[string]bool{}
	for _, name := range site.Services {
		p.taken[name] = nil
	}
	for _, job := range site.Others {
		p.takenJobs[job.ID] = true
		for _, name := range job.Services {
			p.taken[strings.ToLower(name)] = job.Header().SearchDomains()
		}
	}
	p.ownJobs, p.ownNames = map[string]*model.Job{}, map[string]bool{}
	for _, job := range site.Own {
		host, _, _ := strings.Cut(job.Meta[model.MetaServices], ",")
		p.ownJobs[cmp.Or(host, job.ID)] = job
		for _, name := range job.ServiceNames() {
			p.ownNames[name] = true
		}
	}
	used := map[string]bool{}
	for _, s := range p.services {
		for _, name := range s.networks() {
			used[name] = true
		}
	}
	p.networkNames = keys(used)
	p.needsSearch = p.searches()
}

// nameJobs chooses the job ids. An existing job keeps its id, even if the unprefixed name has become free.
func (p *project) nameJobs(hosts []*service) {
	used := maps.Clone(p.takenJobs)
	for _, job := range p.site.Own {
		used[job.ID] = true
	}
	for _, s := range hosts {
		if job := p.ownJobs[s.Name]; job != nil {
			s.id = job.ID
		} else if !used[s.Name] {
			s.id = s.Name
			used[s.Name] = true
		}
	}
	for _, s := range hosts {
		for n := 1; s.id == ""; n++ {
			id := p.site.Prefix + "-" + s.Name
			if n > 1 {
				id += fmt.Sprint("-", n)
			}
			if !used[id] {
				s.id = id
				used[id] = true
			}
		}
	}
}

// networks returns the names that Docker would give the service's networks, except the project's default network.
func (s *service) networks() []string {
	var names []string
	for _, key := range keys(s.Networks) {
		if name := strings.ToLower(s.p.Networks[key].Name); name != Domain(s.p.Name) && model.PlainName(name, maxLabel, "._-") {
			names = append(names, name)
		}
	}
	return names
}

// claimNames decides under which names the service is registered in the catalogue.
func (s *service) claimNames() {
	const staysAnothers = "networks: on %s the name %s stays another job's; other projects reach this one as %s"
	p, networks := s.p, s.networks()
	s.catalog = map[string][]string{}
	for _, name := range s.names() {
		own := name + "." + Domain(p.site.Prefix)
		holder, taken := p.taken[name]
		isTakenIn := func(network string) bool {
			_, taken := p.taken[name+"."+network]
			return taken
		}
		if !taken && (p.ownNames[name] || !p.ownNames[own]) {
			s.catalog[name] = []string{name}
			// Also register the project-qualified name if the plain name could resolve to another project, for example on a
			// network that only this project's other services are on.
			if len(networks) < len(p.networkNames) || slices.ContainsFunc(networks, isTakenIn) || p.ownNames[own] {
				s.catalog[name] = append(s.catalog[name], own)
			}
			for _, network := range networks {
				if isTakenIn(network) {
					p.note(s.at("networks"), differs, staysAnothers, network, name, own)
				}
			}
			continue
		}
		if taken && p.ownNames[name] {
			p.note(s.at(""), differs, "another job answers to the name %s too; the project's services restart once, and then reach only their own", name)
		}
		p.needsSearch = true
		s.catalog[name] = []string{own}
		for _, network := range networks {
			// On a network, the job that registered a name first keeps it. A job without search domains is assumed
			// to be on every shared network.
			mayBeThere := holder == nil && !strings.HasPrefix(network, strings.ToLower(p.Name)+"_")
			held := p.ownNames[name+"."+network]
			if isTakenIn(network) || !held && taken && (mayBeThere || slices.Contains(holder, network)) {
				p.note(s.at("networks"), differs, staysAnothers, network, name, own)
			} else {
				s.catalog[name] = append(s.catalog[name], name+"."+network)
			}
		}
	}
}

// hasSearchConstraint reports whether a converted job needs a node whose name server supports search domains.
func hasSearchConstraint(job *model.Job) bool {
	return slices.ContainsFunc(job.Constraints, func(c *model.Constraint) bool { return strings.Contains(c.LTarget, model.AttrServicesSearch) })
}

// searches reports whether the project needs search domains because other projects register names on its networks.
// Once true it stays true, so that the project's jobs do not change whenever another project comes or goes.
func (p *project) searches() bool {
	if slices.ContainsFunc(p.site.Own, hasSearchConstraint) {
		return true
	}
	for name := range p.taken {
		if slices.ContainsFunc(p.networkNames, func(network string) bool { return strings.HasSuffix(name, "."+network) }) {
			return true
		}
	}
	return false
}

// finish writes the job's meta, and returns the job.
func (s *service) finish() *convert.Job {
	p, meta := s.p, eachValue(s.otherLabels(s.Deploy.Labels), convert.Literal)
	meta[model.MetaSearch] = strings.Join(append([]string{Domain(p.site.Prefix)}, s.networks()...), ",")
	if s.id != s.Name || len(s.guests) > 0 {
		names := seq.Map(s.members(), func(member *service) string { return member.Name })
		meta[model.MetaServices] = strings.Join(names, ",")
	}
	if s.extension.Release != "" {
		meta[apps.MetaRelease] = s.extension.Release
	}
	if len(s.optional) > 0 {
		meta[model.MetaOptional] = strings.Join(s.optional, ",")
	}
	s.isolate(meta)
	s.job.Set("meta", meta)
	job := &convert.Job{Namespace: p.options.Namespace, ID: s.id, From: s.at("")}
	job.FollowsTags = p.stack || slices.ContainsFunc(s.members(), func(m *service) bool { return m.PullPolicy == "always" })
	if p.needsSearch { // every node has the attribute, but stored jobs have this constraint: without it, the next apply would change them
		s.job.AddBefore(s.group, "constraint").Set("attribute", "${attr."+model.AttrServicesSearch+"}").Set("operator", "is_set")
	}
	job.HCL = s.job.Bytes()
	return job
}
