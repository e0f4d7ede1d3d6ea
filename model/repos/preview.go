package repos

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	// MetaPreview is the meta key of a preview's namespace. Its value is the Key of the source.
	MetaPreview = "steppe.preview"
	// previewPrefix keeps a branch's name from matching the pattern of somebody's ACL policy.
	previewPrefix = "preview-"
	previewIdle   = 15 * time.Minute
)

var notInLabel = lazy.Regexp(`[^a-z0-9]+`)

// slug returns a name as part of a DNS label. If it has to change the name, a hash keeps that apart from others.
func slug(name string, most int) string {
	plain := strings.Trim(notInLabel().ReplaceAllString(strings.ToLower(name), "-"), "-")
	if plain == name && len(name) <= most {
		return name
	}
	hash := fmt.Sprintf("-%.2x", sha256.Sum256([]byte(name)))
	return strings.TrimPrefix(strings.TrimSuffix(plain[:min(len(plain), most-len(hash))], "-")+hash, "-")
}

// Key identifies the source in the cluster.
func (s *Source) Key() string { return s.Namespace + "/" + s.App }

// PreviewNamespace returns the name of the namespace for a branch.
func (s *Source) PreviewNamespace(branch string) string {
	if len(branch) == 2 { // a host name with hyphens in its third and fourth place is reserved, and gets no certificate
		branch += "-"
	}
	name := previewPrefix + slug(branch, 20) + "--" + slug(s.App, 16)
	if s.Namespace != model.DefaultNamespace {
		name += "--" + slug(s.Namespace, 10)
	}
	return name
}

// OwnerOf returns NAMESPACE/APP, the Key of a source, for the app whose preview or fork a namespace holds, or "". The namespace may be nil.
func OwnerOf(ns *tenancy.Namespace) string {
	if ns == nil || !strings.HasPrefix(ns.Name, previewPrefix) && !strings.HasPrefix(ns.Name, ForkPrefix) {
		return ""
	}
	return ns.Meta[MetaPreview]
}

// ForPreview changes a valid job so that it takes no host name or port from production, sleeps, and runs nothing by schedule.
// A second call changes nothing.
func ForPreview(job *model.Job, ns *tenancy.Namespace, domain string) {
	seq.Put(&job.Meta, alert.MetaAlerts, alert.Off)
	if job.Periodic != nil {
		job.Periodic.Enabled = false
	}
	for _, g := range job.TaskGroups {
		g.NetworkPolicy = nil // policies add up, so any of its own would open the namespace
		g.Scaling, g.Offers = nil, nil
		keepUsesInside(job, g)
		g.Count = min(g.Count, 1)
		for _, v := range g.Volumes {
			if !v.IsCSI() {
				*v = model.VolumeRequest{
					Name: v.Name, Type: v.Type, Source: v.Source, ReadOnly: v.ReadOnly, AccessMode: v.AccessMode, AttachmentMode: v.AttachmentMode,
					PerAlloc: v.PerAlloc, SizeMB: v.SizeMB, Create: true, Backup: new(false),
				}
			}
		}
		for _, n := range g.Networks {
			for _, p := range n.ReservedPorts {
				p.To, p.Value, p.IgnoreCollision = cmp.Or(p.To, p.Value), 0, false
				n.DynamicPorts = append(n.DynamicPorts, p)
			}
			n.ReservedPorts = nil
		}
	}
	fitRoutes(job, ns, domain)
}

// keepUsesInside has a group look for its services in its own namespace, and start without those that are not there.
func keepUsesInside(job *model.Job, g *model.TaskGroup) {
	optional := strings.FieldsFunc(job.Meta[model.MetaOptional], func(r rune) bool { return r == ',' })
	for _, u := range g.Uses {
		u.Namespace = ""
		seq.AddOnce(&optional, u.Name)
		job.Meta[model.MetaOptional] = strings.Join(optional, ",")
	}
}

// fitRoutes replaces the hosts. Several can become one, such as shop.example.com and the app's automatic name. Of a service's routes
// for the same requests, only one stays, and that is a guarded one if there is any. Another service gets a host of its own.
func fitRoutes(job *model.Job, ns *tenancy.Namespace, domain string) {
	requests := func(host string, r *model.Route) string {
		return fmt.Sprint(host, " ", r.Path, " ", r.Exact, r.MatchHeaders)
	}
	owners := map[string]*model.Service{}
	for _, g := range job.TaskGroups {
		for t, s := range g.EachService {
			name, _ := job.ServiceName(g, t, s)
			var kept []*model.Route
			for _, r := range seq.Select(s.Routes, func(r *model.Route) bool { return r.Redirect == nil }) {
				original := append(r.Hosts, name)[0]
				host := previewHost(ns, original, domain)
				if cmp.Or(owners[requests(host, r)], s) != s {
					host = previewHost(ns, strings.ReplaceAll(original, ".", "-")+"-"+name, domain)
				}
				r.Hosts, owners[requests(host, r)] = []string{host}, s
				same := slices.IndexFunc(kept, func(other *model.Route) bool { return requests(other.Hosts[0], other) == requests(host, r) })
				if same < 0 {
					kept = append(kept, r)
				} else if strictness(r) > strictness(kept[same]) {
					kept[same] = r
				}
			}
			for _, r := range kept {
				fitRoute(r, job, ns)
			}
			s.NodePort, s.Routes = 0, kept
		}
	}
}

func strictness(r *model.Route) int {
	switch {
	case r.Login != nil && len(r.Login.Roles) > 0:
		return 2
	case r.Guarded():
		return 1
	}
	return 0
}

func fitRoute(r *model.Route, job *model.Job, ns *tenancy.Namespace) {
	r.Certificate, r.Weight = "", 0
	fork := ForkOf(ns)
	if job.Type == model.JobTypeService {
		r.Idle = min(cmp.Or(r.Idle, previewIdle), previewIdle)
	}
	if fork != nil && fork.Name == RehearsalName { // its old code must still run when a long migration ends
		r.Idle = 0
	}
	if ns.Meta[MetaLogin] == "" {
		return
	}
	r.Login = new(*cmp.Or(r.Login, &model.RouteLogin{}))
	if fork != nil { // it has production's data, and no webhook knows its address
		r.Login.Open = nil
	} else if ns.Meta[MetaClosed] != "" { // a branch's file does not say who sees production's data
		r.Login = &model.RouteLogin{}
	}
	if r.HTTPS != model.HTTPSRequired {
		r.HTTPS = ""
	}
}

// previewHost returns what takes the place of a host or service name, so that routes which shared a host still do.
func previewHost(ns *tenancy.Namespace, name, domain string) string {
	main := strings.TrimPrefix(ns.Name, previewPrefix) + "." + domain
	switch first, _, _ := strings.Cut(name, "."); {
	case name == main || strings.HasSuffix(name, "-"+main):
		return name
	case first == path.Base(OwnerOf(ns)):
		return main
	default:
		return slug(first, 12) + "-" + main
	}
}
