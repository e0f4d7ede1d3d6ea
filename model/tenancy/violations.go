package tenancy

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// RestrictsContent reports whether the capabilities have a rule on hosts, registries, backends, exports or root.
func (c *Capabilities) RestrictsContent() bool {
	return c != nil && (c.NoRoot || len(c.RouteHosts)+len(c.OutsideBackends)+len(c.Registries)+len(c.NFSExports) > 0)
}

// Violations lists how a job breaks the namespace's rules on hosts, backends, registries, exports, root and signatures, and its enforced
// Pod Security level. Unlike with Admits, a stored job that has violations keeps launching.
func (n *Namespace) Violations(job *model.Job) []string {
	list := podSecurityViolations(n.Meta[PodSecurityEnforce], job)
	if !n.Capabilities.RestrictsContent() && !n.Capabilities.RestrictsContainers() {
		return list
	}
	add := func(kind, name, violation string) {
		if violation != "" {
			list = append(list, fmt.Sprintf("%s %q: %s", kind, name, violation))
		}
	}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			add("task", t.Name, n.ImageViolation(t))
			add("task", t.Name, n.signatureViolation(t))
			add("task", t.Name, n.usersViolation(g, t))
			if n.Capabilities.NoRoot && mayBeRoot(t) {
				add("task", t.Name, "no_root forbids "+rootViolation)
			}
		}
		for _, s := range g.EachService {
			for _, host := range outsideHosts(s) {
				add("service", s.Name, n.BackendViolation(host))
			}
			for _, r := range s.Routes {
				for _, host := range r.Hosts {
					add("service", s.Name, n.HostViolation(host))
				}
			}
		}
		for _, v := range g.VolumeRequests() {
			if v.NFS != "" {
				add("volume", v.Source, n.ExportViolation(v.NFS))
			}
		}
	}
	return slices.Compact(list)
}

// Warnings describes how an already registered job violates the namespace's rules. It includes violations of a Pod Security
// level that is set to warn only.
func (n *Namespace) Warnings(job *model.Job) (list []string) {
	for _, text := range n.Violations(job) {
		list = append(list, fmt.Sprintf("job %q runs on against a rule of its namespace, which its next change must follow: %s", job.ID, text))
	}
	for _, level := range slices.Compact([]string{n.Meta[podSecurityWarn], n.Meta[podSecurityAudit]}) {
		if level != n.Meta[PodSecurityEnforce] {
			list = append(list, podSecurityViolations(level, job)...)
		}
	}
	return list
}

// DropRights has the container of a job that Steppe has written give up as many rights as the namespace's rules demand.
func (n *Namespace) DropRights(job *model.Job) {
	config := job.TaskGroups[0].Tasks[0].Config
	if len(n.Violations(job)) > 0 {
		config["run_as_non_root"] = true
	}
	if len(n.Violations(job)) > 0 {
		config["cap_drop"] = []any{"all"}
		config["security_opt"] = []any{"no-new-privileges"}
	}
}
