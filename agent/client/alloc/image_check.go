package alloc

import (
	"cmp"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// imageCheckName appears in every message about a failure, whose reader may not know that the image has a check.
const imageCheckName = "the image's HEALTHCHECK"

var placeholder = lazy.Regexp(`\$\{[^}]*\}`)

// imageService returns the service that runs an image's HEALTHCHECK, or nil if the task or its image has none.
func imageService(t *model.Task, image *plugins.ImageHealth) *model.Service {
	block := t.ImageCheck
	if block == nil || image == nil || model.HealthCommand(image.Test) == nil {
		return nil
	}
	merged := model.ImageCheck{
		Interval:    cmp.Or(block.Interval, image.Interval),
		Timeout:     cmp.Or(block.Timeout, image.Timeout),
		StartPeriod: cmp.Or(block.StartPeriod, image.StartPeriod),
		Retries:     cmp.Or(block.Retries, image.Retries),
		Enforce:     block.Enforce,
	}
	// The container's shell fills in ${NAME}, and not the node.
	command := seq.Map(model.HealthCommand(image.Test), func(word string) string { return placeholder().ReplaceAllString(word, "$$$0") })
	s := merged.Service(model.ImageChecks, command, cmp.Or(model.MetaDuration(t.Meta, model.MetaStartInterval), image.StartInterval))
	s.Checks[0].Name = imageCheckName
	return s
}

// imageServices resolves the health checks of the images that the tasks have last started with.
func (v *resolver) imageServices() (specs []*serviceSpec) {
	for _, t := range v.r.tasks {
		if s := imageService(v.build(t.task.Name).Task, t.imageHealth); s != nil {
			specs = append(specs, v.service(t.task.Name, s))
		}
	}
	return specs
}

// steer makes all services follow the checks, if one of them has model.MetaSteers.
func steer(specs []*serviceSpec) {
	for _, steering := range specs {
		if steering.Meta[model.MetaSteers] != "true" {
			continue
		}
		for _, s := range specs {
			s.probed = true
			if !s.mustOpen {
				s.port = nil
			}
		}
		return
	}
}
