package compose

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// gpus writes a device block for each request for GPUs.
func (s *service) gpus(resources *convert.Block, reserved []types.DeviceRequest) {
	for _, r := range s.Gpus {
		s.gpu(resources, "gpus", r)
	}
	const field = "deploy.resources.reservations.devices"
	for _, r := range reserved {
		if r.Driver == "" && !slices.Contains(r.Capabilities, "gpu") {
			s.note(field, refused, "only GPUs are understood: add the capability gpu, or write a device block in the job file")
			continue
		}
		s.gpu(resources, field, r)
	}
	if s.Runtime != "nvidia" {
		if _, inPod := footprint.Handler(footprint.Container, map[string]any{"runtime": s.Runtime}); inPod {
			s.config.Set("runtime", convert.Setting(s.Runtime))
		}
	} else if len(s.Gpus)+len(reserved) == 0 {
		s.note("runtime", refused, "the scheduler grants GPUs: write runc or delete it, and add gpus: [{count: 1}]")
	}
}

func (s *service) gpu(resources *convert.Block, field string, r types.DeviceRequest) {
	name := "gpu"
	if vendor := s.oneOf(field, r.Driver, "nvidia", "amd"); vendor != "" {
		name = vendor + "/gpu"
	}
	count := int64(r.Count)
	switch {
	case len(r.IDs) > 0:
		count = int64(len(r.IDs))
		s.note(field, differs, "device_ids only says how many: the scheduler chooses free cards")
	case count < 1:
		count = 1
		s.note(field, differs, "the container gets one GPU, not all: write a count for more")
	}
	if len(r.Options) > 0 {
		s.note(field, differs, "options have no effect")
	}
	resources.Add("device", name).Set("count", count)
}
