package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// sign is a field that tells a stack for Swarm from a Compose project.
type sign struct {
	path []string
	text string
}

func (s *service) sign(field string) *sign { return &sign{s.path(field), field} }

// decideStack decides whether the files are a stack, and reports why.
func (p *project) decideStack() {
	const (
		asStack   = "read as a stack, %s: services restart, health checks steer traffic, and ports open on every node; -stack=false reads it as Compose"
		asCompose = "read as a Compose project, %s; -stack reads it as Swarm does"
	)
	at, why := p.at("services"), "as it has no field of Swarm's"
	swarm, compose := p.swarmSign(), p.firstSign((*service).composeSign)
	switch {
	case p.options.Stack != nil:
		p.stack, why = *p.options.Stack, "as asked"
	case p.site.Stack != nil:
		p.stack, why = *p.site.Stack, "as an earlier apply has asked"
	case swarm != nil && compose != nil:
		at, why = p.at(compose.path...), "as Swarm would refuse "+compose.text
	case swarm != nil:
		p.stack, at, why = true, p.at(swarm.path...), "because of "+swarm.text
	}
	if p.stack {
		p.note(at, mapped, asStack, why)
	} else {
		p.note(at, mapped, asCompose, why)
	}
}

func (p *project) firstSign(of func(*service) *sign) *sign {
	for _, name := range keys(p.services) {
		if found := of(p.services[name]); found != nil {
			return found
		}
	}
	return nil
}

// swarmSign returns a field that only Swarm acts on, or nil.
func (p *project) swarmSign() *sign {
	for _, name := range keys(p.Networks) {
		if p.Networks[name].Driver == "overlay" {
			return &sign{[]string{"networks", name, "driver"}, "driver: overlay"}
		}
	}
	return p.firstSign((*service).swarmSign)
}

func (s *service) swarmSign() *sign {
	d := s.Deploy
	isTemplate := func(name string) bool { return swarmTemplate().MatchString(*cmp.Or(s.Environment[name], new(string))) }
	switch {
	case len(d.Placement.Constraints)+len(d.Placement.Preferences) > 0 || d.Placement.MaxReplicas > 0:
		return s.sign("deploy.placement")
	case d.UpdateConfig != nil:
		return s.sign("deploy.update_config")
	case d.RollbackConfig != nil:
		return s.sign("deploy.rollback_config")
	case d.EndpointMode != "":
		return s.sign("deploy.endpoint_mode")
	case s.everywhere():
		return s.sign("deploy.mode")
	case len(d.Labels) > 0:
		return s.sign("deploy.labels")
	case slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return p.Mode == "host" }):
		return &sign{s.path("ports"), "mode: host"}
	case slices.ContainsFunc(s.Secrets, func(ref types.ServiceSecretConfig) bool { return bool(s.p.Secrets[ref.Source].External) }):
		return &sign{s.path("secrets"), "an external secret"}
	case slices.ContainsFunc(s.Configs, func(ref types.ServiceConfigObjConfig) bool { return bool(s.p.Configs[ref.Source].External) }):
		return &sign{s.path("configs"), "an external config"}
	case swarmTemplate().MatchString(s.Hostname), slices.ContainsFunc(keys(s.Environment), isTemplate), slices.ContainsFunc(s.Volumes, s.hasTemplate):
		return &sign{s.path(""), "its templates"}
	}
	return nil
}

// composeSign returns a field with which Swarm cannot run the service, or nil.
func (s *service) composeSign() *sign {
	hasCondition := func(name string) bool { return s.DependsOn[name].Condition != types.ServiceConditionStarted }
	switch {
	case s.Image == "":
		return &sign{s.path("build"), "a service without an image"}
	case slices.ContainsFunc(keys(s.DependsOn), hasCondition):
		return &sign{s.path("depends_on"), "a condition in depends_on"}
	case strings.Contains(s.NetworkMode, ":"):
		return s.sign("network_mode")
	case len(s.VolumesFrom) > 0:
		return s.sign("volumes_from")
	}
	return nil
}
