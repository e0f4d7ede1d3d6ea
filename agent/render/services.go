package render

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// instance is a service instance as templates see it. It has the fields of both Consul's and Nomad's service entries.
type instance struct {
	ID, Name, Address         string
	Port                      int
	Tags                      []string
	Status                    string
	ServiceMeta               map[string]string
	Node, NodeID, NodeAddress string
	Datacenter, Namespace     string
	JobID, AllocID            string
}

func (r *run) serviceFunctions() functions {
	return functions{
		"service": func(query ...string) ([]instance, error) {
			return r.service(strings.Join(query, "|"), "passing,warning")
		},
		"nomadService": r.nomadService, "services": r.services, "nomadServices": r.services,
		"byTag": func(all []instance) map[string][]instance {
			out := map[string][]instance{}
			for _, i := range all {
				for _, tag := range i.Tags {
					out[tag] = append(out[tag], i)
				}
			}
			return out
		},
		"byMeta": byMeta,
	}
}

func (r *run) instances(name string) (out []instance) {
	all, err := r.in.Instances(name)
	if err != nil {
		r.miss(name, "service %s (%v)", cmp.Or(name, "list"), err)
	}
	for _, s := range all {
		out = append(out, instance{
			ID: s.ID, Name: s.ServiceName, Address: s.Address, Port: s.Port, Tags: slices.Sorted(slices.Values(s.Tags)), Status: s.Status, ServiceMeta: s.Meta,
			Node: s.NodeID, NodeID: s.NodeID, NodeAddress: s.Address, Datacenter: s.Datacenter, Namespace: s.Namespace, JobID: s.JobID, AllocID: s.AllocID,
		})
	}
	slices.SortFunc(out, func(a, b instance) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return out
}

func (r *run) services(...string) []instance {
	all := r.instances("")
	for n, i := range all {
		all[n] = instance{Name: i.Name, Tags: i.Tags}
	}
	return all
}

// service reads [tag.]name[@datacenter][~near][|status,...].
func (r *run) service(query, usual string) ([]instance, error) {
	name, filter, _ := strings.Cut(query, "|")
	name, _, _ = strings.Cut(name, "~")
	name, datacenter, _ := strings.Cut(strings.TrimSpace(name), "@")
	dot := strings.LastIndexByte(name, '.')
	tag, name := name[:max(dot, 0)], name[dot+1:]
	statuses := strings.Fields(strings.ReplaceAll(cmp.Or(filter, usual), ",", " "))
	for _, s := range statuses {
		if !slices.Contains(append(model.CheckStatuses(), "any", "maintenance"), s) {
			return nil, fmt.Errorf("%q is not a status: write any, passing, warning, critical or pending", s)
		}
	}
	if strings.Contains(name, "?") {
		return nil, fmt.Errorf("%q: a template finds the services of its own namespace, so delete the part from ? on", query)
	}
	if name == "" {
		return nil, nil
	}
	return slices.DeleteFunc(r.instances(name), func(i instance) bool {
		return tag != "" && !slices.Contains(i.Tags, tag) || datacenter != "" && i.Datacenter != datacenter ||
			!slices.Contains(statuses, "any") && !slices.Contains(statuses, i.Status)
	}), nil
}

// nomadService returns a service's instances. Given a count and a key, it picks that many by rendezvous hashing, so
// that the same key keeps getting the same instances.
func (r *run) nomadService(args ...string) ([]instance, error) {
	if len(args) == 1 {
		return r.service(args[0], "any")
	}
	count, err := strconv.Atoi(append(args, "")[0])
	if len(args) != 3 || err != nil || count < 0 {
		return nil, errors.New("it takes a name, or a count, a key and a name")
	}
	all, err := r.service(args[2], "any")
	key := sha256Hex(args[1])
	slices.SortFunc(all, func(a, b instance) int { return cmp.Compare(sha256Hex(key+a.ID), sha256Hex(key+b.ID)) })
	return all[:min(count, len(all))], err
}

func byMeta(keys string, all []instance) map[string][]instance {
	room(1+len(keys)/2, size(all))
	out := map[string][]instance{}
	for _, i := range all {
		var parts []string
		for key := range strings.SplitSeq(keys, ",") {
			key, number := strings.CutSuffix(key, "|int")
			value := cmp.Or(i.ServiceMeta[key], "_no_"+key+"_")
			if number {
				value = fmt.Sprintf("%05d", integer(value))
			}
			parts = append(parts, value)
		}
		name := strings.Join(parts, "_")
		out[name] = append(out[name], i)
	}
	return out
}
