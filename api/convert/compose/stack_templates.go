package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// Swarm fills in templates such as {{.Task.Slot}} in a service's host name, environment and mounts. Those for the service
// are filled in here. The others get one spelling, and become references to the node's values when the job is written.

var swarmTemplate = lazy.Regexp(`(?:\s*\{\{- |\{\{)\s*(?:\.((?:Service|Node|Task)\.[\w.]+)|index\s+\.Service\.Labels\s+"([^"]*)")\s*(?: -\}\}\s*|\}\})`)

const (
	slotTemplate = "{{.Task.Slot}}"
	taskTemplate = "{{.Task.ID}}"
	nodeTemplate = "{{.Node.ID}}"
	hostTemplate = "{{.Node.Hostname}}"
)

// nodeValues has the node's variable for each template that differs between instances.
var nodeValues = map[string]string{
	slotTemplate: "NOMAD_ALLOC_SLOT", taskTemplate: "NOMAD_ALLOC_ID", nodeTemplate: "node.unique.id", hostTemplate: "attr.unique.hostname",
	"{{.Node.Platform.OS}}": "attr.kernel.name", "{{.Node.Platform.Architecture}}": "attr.kernel.arch",
}

func (s *service) hasTemplate(v types.ServiceVolumeConfig) bool {
	return swarmTemplate().MatchString(v.Source + v.Target + s.p.Volumes[v.Source].Name)
}

// readTemplates prepares the host name and the mounts. The environment follows when its files have been read.
func (s *service) readTemplates() {
	s.Hostname = s.fillService("hostname", s.Hostname)
	for i, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind {
			s.Volumes[i].Source = s.fillService("volumes", v.Source)
		}
		if s.p.stack && swarmTemplate().MatchString(v.Target) {
			s.note("volumes", refused, "a template works only in the source of a mount: give all replicas the same target")
		}
	}
}

// fillService fills in the templates of a stack that are the same for all instances, and leaves keys of nodeValues for the others.
func (s *service) fillService(field, text string) string {
	if !s.p.stack || !strings.Contains(text, "{{") {
		return text
	}
	understood := !strings.Contains(swarmTemplate().ReplaceAllString(text, ""), "{{")
	text = swarmTemplate().ReplaceAllStringFunc(text, func(template string) string {
		m := swarmTemplate().FindStringSubmatch(template)
		value, known := s.templateValue(cmp.Or(m[1], labelsPrefix+m[2]))
		if !known {
			understood = false
			return template
		}
		return value
	})
	if !understood {
		s.note(field, differs, "a {{...}} in it stays text: only plain fields such as %s, and index .Service.Labels, are filled in", slotTemplate)
	}
	return text
}

const labelsPrefix = "Service.Labels."

func (s *service) templateValue(name string) (value string, known bool) {
	own, slot := s.p.Name+"_"+s.Name, slotTemplate
	if s.everywhere() {
		slot = nodeTemplate
	}
	switch name {
	case "Service.Name", "Service.ID":
		return own, true
	case "Task.Slot":
		return slot, true
	case "Task.Name":
		return own + "." + slot + "." + taskTemplate, true
	case labelsPrefix + "com.docker.stack.namespace":
		return s.p.Name, true
	case labelsPrefix + "com.docker.stack.image":
		return s.Image, true
	}
	if label, ok := strings.CutPrefix(name, labelsPrefix); ok {
		return s.Deploy.Labels[label], true
	}
	template := "{{." + name + "}}"
	return template, nodeValues[template] != ""
}

// instanceTemplates returns the keys of nodeValues that a text of a stack has.
func (s *service) instanceTemplates(text string) []string {
	if !s.p.stack || !strings.Contains(text, "{{") {
		return nil
	}
	return slices.DeleteFunc(keys(nodeValues), func(template string) bool { return !strings.Contains(text, template) })
}

// fillInstance has the node fill in the remaining templates of a text, which is escaped for the job file already.
func (s *service) fillInstance(text string) string {
	for _, template := range s.instanceTemplates(text) {
		text = strings.ReplaceAll(text, template, "${"+nodeValues[template]+"}")
	}
	return text
}

func (s *service) instanceSetting(text string) string { return s.fillInstance(convert.Setting(text)) }

// instancePipeline is fillInstance for a value that stays in a variable. It has no braces, by which the settings of apps recognize its line.
func (s *service) instancePipeline(value string) (pipeline string) {
	for _, template := range s.instanceTemplates(value) {
		quoted := strings.NewReplacer("{", `\x7b`, "}", `\x7d`).Replace(strconv.Quote(template))
		pipeline += fmt.Sprintf(" | print | replaceAll %s (env %q)", quoted, nodeValues[template])
	}
	return pipeline
}

// volumeOf returns one of the project's volumes as this service sees it, and reports whether each instance has its own.
func (s *service) volumeOf(key string) (v types.VolumeConfig, perInstance bool) {
	v = s.p.Volumes[key]
	name := s.fillService("volumes", v.Name)
	task := s.p.Name + "_" + s.Name + "-task" // no two services have the same task
	v.Name = strings.NewReplacer(slotTemplate, "slot", nodeTemplate, "node", hostTemplate, "node", taskTemplate, task).Replace(name)
	return v, v.Name != name
}

// checkVolumeTemplates reports a volume that would not have the data that Swarm gives it.
func (s *service) checkVolumeTemplates(key string) {
	at, name := s.p.at("volumes", key), s.fillService("volumes", s.p.Volumes[key].Name)
	switch templates := s.instanceTemplates(name); {
	case slices.Contains(templates, taskTemplate):
		s.p.note(at, differs, "a replica keeps it when its container is replaced, although Swarm gives each task an empty one")
	case len(templates) > 0 && !slices.Contains(templates, slotTemplate) && !s.everywhere() && s.GetScale() > 1:
		s.p.note(at, refused, "replicas on one node cannot share a volume that is named after the node: "+
			"name it after %s, or make the service global", slotTemplate)
	case len(templates) == 0:
		if pattern := s.p.slotVolumeLike(name); pattern != "" {
			s.p.note(at, refused, "%s would be empty, because the volumes %s have other names here: mount that one instead, "+
				"in a service with as many replicas", name, pattern)
		}
	}
}

// slotVolumeLike returns the templated name that Swarm turns into the given one for some replica, or "".
func (p *project) slotVolumeLike(name string) string {
	for _, key := range keys(p.Volumes) {
		pattern := p.Volumes[key].Name
		at := swarmTemplate().FindAllStringSubmatchIndex(pattern, -1)
		if !p.stack || len(at) != 1 || !strings.Contains(pattern, ".Task.Slot") {
			continue
		}
		slot, hasPrefix := strings.CutPrefix(name, pattern[:at[0][0]])
		slot, hasSuffix := strings.CutSuffix(slot, pattern[at[0][1]:])
		if _, err := strconv.ParseUint(slot, 10, 32); err == nil && hasPrefix && hasSuffix {
			return pattern
		}
	}
	return ""
}

func (s *service) hasInstanceVolume() bool {
	return slices.ContainsFunc(s.Volumes, func(mount types.ServiceVolumeConfig) bool {
		_, perInstance := s.volumeOf(mount.Source)
		return perInstance
	})
}

// registerSlotName lets the stack's containers resolve a host name such as db-{{.Task.Slot}}, by which the members of a cluster find each other.
func (s *service) registerSlotName() {
	if !slices.Equal(s.instanceTemplates(s.Hostname), []string{slotTemplate}) || !s.hasAddress() {
		return
	}
	name := strings.Join(seq.Map(strings.Split(s.Hostname, slotTemplate), strings.ToLower), slotTemplate)
	s.task.Add("service").Set("name", s.fillInstance(name)+"."+Domain(s.p.site.Prefix)).Set("tags", []string{allPortsTag})
}
