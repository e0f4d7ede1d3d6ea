package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

// loopbackRange holds the addresses from which a machine's own programs connect to a port at 127.0.0.1.
const loopbackRange = "127.0.0.0/8"

// PolicyName returns the name of the network policy that replaces the Compose networks of a job's service.
func PolicyName(jobID string) string { return policy.ServicePrefix + jobID }

// isolate adds a network policy for each job, if the project's networks isolate any services from each other.
func (p *project) isolate(hosts []*service) {
	var attached []*service
	jobsOn := map[string][]string{} // by the network's key
	for _, s := range hosts {
		if len(s.Networks) > 0 {
			attached = append(attached, s)
		}
		for key := range s.Networks {
			jobsOn[key] = append(jobsOn[key], s.id)
		}
	}
	internal := slices.ContainsFunc(keys(jobsOn), func(key string) bool { return p.Networks[key].Internal })
	separate := slices.ContainsFunc(keys(jobsOn), func(key string) bool { return len(jobsOn[key]) < len(attached) })
	for name, config := range p.DisabledServices { // their jobs keep running when their profile is no longer selected
		job := p.ownJobs[name]
		if job == nil {
			continue
		}
		for key := range config.Networks {
			jobsOn[key] = append(jobsOn[key], job.ID)
		}
		separate = separate || len(config.Networks) > 0 && len(attached) > 0 && !slices.Equal(keys(config.Networks), keys(attached[0].Networks))
	}
	if !internal && !separate || p.options.NetworkIs(convert.NetworkOff) {
		return
	}
	for _, s := range attached {
		s.guard(jobsOn, !internal)
	}
	for _, s := range hosts {
		if s.NetworkMode == "host" || s.NetworkMode == "bridge" {
			s.note("network_mode", differs, "no policy guards it or lets it in, so it reaches the other services only at the ports that they publish")
		}
	}
	p.note(p.at("networks"), mapped,
		"networks: a network policy for each job lets in only the services that share a network with it, its routes, and anyone at its published ports")
}

// isJoinable reports whether other projects can join a network by its name.
func (p *project) isJoinable(key string) bool {
	n := p.Networks[key]
	return bool(n.External) || n.Name != p.Name+"_"+key
}

// guard adds the network policy for the service's job.
func (s *service) guard(jobsOn map[string][]string, optional bool) {
	neighbours := map[string]bool{}
	confined := true
	for key := range s.Networks {
		confined = confined && s.p.Networks[key].Internal
		for _, id := range jobsOn[key] {
			neighbours[id] = true
		}
	}
	if slices.ContainsFunc(keys(s.Networks), s.p.isJoinable) {
		neighbours = map[string]bool{policy.Any: true}
		s.note("networks", differs, "other projects can share one of them, so every instance of the namespace may connect to it")
	}
	rules := seq.Map(keys(neighbours), func(id string) *model.NetworkRule { return &model.NetworkRule{Job: id} })
	out := &convert.Policy{From: s.at("networks"), Optional: optional}
	out.Namespace, out.Name, out.Subject.Job = s.p.options.Namespace, PolicyName(s.id), s.id
	out.Rules.Inbound = &model.NetworkRules{Allow: slices.Clone(rules)}
	for _, clients := range []string{"", loopbackRange} {
		for ports := range slices.Chunk(s.publishedTargets(clients == loopbackRange), policy.MaxPorts) {
			out.Rules.Inbound.Allow = append(out.Rules.Inbound.Allow, &model.NetworkRule{CIDR: clients, Ports: ports})
		}
	}
	if confined {
		out.Rules.Outbound = &model.NetworkRules{Allow: rules}
		s.note("networks", differs, "all are internal, so it connects only to the services on them; names of the outside still resolve")
	}
	if err := out.Validate(); err != nil {
		s.note("networks", refused, "they cannot be kept apart, so put fewer services on each: %v", err)
		return
	}
	s.p.result.Policies = append(s.p.result.Policies, out)
}

// publishedTargets returns the container's published ports: those published on the loopback address if loopback is true, and
// the others if it is false. Consecutive numbers are merged into ranges.
func (s *service) publishedTargets(loopback bool) (texts []string) {
	byProtocol := map[string][]uint32{}
	for _, port := range s.Ports {
		if (hostNetworks[port.HostIP] != "") != loopback {
			continue
		}
		protocol := strings.ToLower(cmp.Or(port.Protocol, policy.TCP))
		if _, err := policy.ParsePorts(fmt.Sprint(port.Target, "/", protocol)); err == nil { // skip invalid ports, which service.publish has already reported
			byProtocol[protocol] = append(byProtocol[protocol], port.Target)
		}
	}
	for _, protocol := range keys(byProtocol) {
		numbers := byProtocol[protocol]
		slices.Sort(numbers)
		for len(numbers) > 0 {
			n := 1
			for n < len(numbers) && numbers[n] <= numbers[n-1]+1 {
				n++
			}
			text := fmt.Sprint(numbers[0])
			if numbers[n-1] > numbers[0] {
				text += fmt.Sprint("-", numbers[n-1])
			}
			texts = append(texts, text+"/"+protocol)
			numbers = numbers[n:]
		}
	}
	return texts
}
