package compose

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// writeAttributes copies the given attributes of an extension into a block. decoded is the block's value, which has their types.
func writeAttributes(b *convert.Block, given any, decoded reflect.Value) {
	mapping, _ := given.(map[string]any)
	for f, value := range decoded.Fields() {
		name := model.AttributeName(decoded.Type(), f)
		item, found := mapping[name]
		value = reflect.Indirect(value)
		switch {
		case !found || !value.IsValid() || f.Name == model.LabelField(decoded.Type()):
		case value.Kind() == reflect.Struct:
			writeBlock(b, name, item, value)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Pointer:
			list, isList := item.([]any)
			if !isList {
				list = []any{item}
			}
			for i := range value.Len() {
				writeBlock(b, name, list[i], value.Index(i).Elem())
			}
		default:
			b.Set(name, value.Interface())
		}
	}
}

func writeBlock(parent *convert.Block, name string, given any, decoded reflect.Value) {
	if !decoded.IsValid() { // an empty item, which has been refused
		return
	}
	var label []string
	if field := model.LabelField(decoded.Type()); field != "" {
		label = append(label, decoded.FieldByName(field).String())
	}
	writeAttributes(parent.Add(name, label...), given, decoded)
}

// scaling has the attributes of a scaling block that Steppe's autoscaler reads.
type scaling struct {
	Min, Max, CPU, Memory int
	Requests, InFlight    float64
	Enabled               bool
	Metrics               []*model.ScalingMetric
	Schedules             []*model.ScalingSchedule
	Up, Down              *model.ScalingPace
}

// autoscale writes the group's scaling block.
func (s *service) autoscale() {
	if s.extension.Scaling == nil {
		s.noteEndOfAutoscaling()
		return
	}
	given, _ := s.Extensions[extensionField].(map[string]any)
	writeBlock(s.group, "scaling", given["scaling"], reflect.ValueOf(*s.extension.Scaling))
	if s.hasStaticPort() {
		s.note(extensionField+".scaling", differs, "a published port allows one instance on each node: use a route, or set deploy.replicas to 2 or more")
	}
}

// noteEndOfAutoscaling reports a scaling block that the existing job loses. One that is a setting stays.
func (s *service) noteEndOfAutoscaling() {
	job := s.p.ownJobs[s.Name]
	isSetting := func(setting *model.Setting) bool { return setting.Kind == apps.KindAutoscale }
	if job == nil || !job.TaskGroups[0].Autoscaled() || slices.ContainsFunc(job.Settings, isSetting) {
		return
	}
	p := job.TaskGroups[0].Scaling
	had := scaling{Min: int(p.Min), Max: int(p.Max), CPU: p.CPU, Memory: p.Memory, Requests: p.Requests, InFlight: p.InFlight}
	var settings []string
	for f, value := range reflect.ValueOf(had).Fields() {
		if !value.IsZero() {
			settings = append(settings, fmt.Sprint(model.AttributeName(reflect.TypeOf(had), f), ": ", value))
		}
	}
	s.p.note(s.at(""), differs, "its autoscaling ends, because the file has none: to keep it, add %s: {scaling: {%s}}",
		extensionField, strings.Join(settings, ", "))
}

// extendVolume adds the attributes of a named volume's extension to its block.
func (s *service) extendVolume(b *convert.Block, name string) {
	value := s.p.Volumes[name].Extensions[extensionField]
	if value == nil {
		return
	}
	reader := &service{p: s.p, section: "volumes"}
	reader.Name = name
	var given map[string]any
	reader.decode(extensionField, value, reflect.ValueOf(&given).Elem())
	for _, key := range keys(given) {
		if key == "name" || key == "source" {
			reader.refuseExtension(extensionField+"."+key, "write the volume's own field name instead")
		}
		if reader.refusesSecret(key, given[key]) {
			delete(given, key)
		}
	}
	var request model.VolumeRequest
	reader.decode(extensionField, given, reflect.ValueOf(&request).Elem())
	writeAttributes(b, given, reflect.ValueOf(request))
}
