package job

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// maxJobInVolumeName leaves room for the path and the index in a volume's name.
const maxJobInVolumeName = 40

// imageVolumeName returns the name of the volume that keeps a VOLUME of a job's image.
func imageVolumeName(job, dir string) string {
	if len(job) > maxJobInVolumeName || !model.IsVolumeName(job+".") {
		job = fmt.Sprintf("job-%08x", crc32.ChecksumIEEE([]byte(job)))
	}
	return compose.AnonymousLabel(job, dir)
}

// declareVolumes gives each instance a volume of its own for each path in c.kept, as a Compose service gets.
func (c *container) declareVolumes(group *hclwrite.Body, name string) {
	for _, dir := range c.kept {
		b := group.AppendNewBlock("volume", []string{compose.AnonymousLabel(name, dir)}).Body()
		b.SetAttributeValue("type", cty.StringVal(model.VolumeTypeHost))
		b.SetAttributeValue("source", cty.StringVal(imageVolumeName(name, dir)))
		b.SetAttributeValue("create", cty.True)
		b.SetAttributeValue("per_alloc", cty.True)
		b.SetAttributeValue("access_mode", cty.StringVal(model.AccessSingleWriter))
	}
}

func (c *container) mountVolumes(task *hclwrite.Body, name string) {
	for _, dir := range c.kept {
		task.AppendNewline()
		b := task.AppendNewBlock("volume_mount", nil).Body()
		b.SetAttributeValue("volume", cty.StringVal(compose.AnonymousLabel(name, dir)))
		b.SetAttributeValue("destination", cty.StringVal(literal(dir)))
	}
}

// findVolumes sets c.kept to the image's VOLUME paths at which -v mounts nothing. If the image cannot be read, those of
// the present job stay, so that a registry's outage detaches no data.
func (c *container) findVolumes(index *imageIndex, present []string) (known bool) {
	c.kept = nil
	if c.once { // as with docker run --rm
		return true
	}
	declared, known := index.volumes(c.image)
	if !known {
		declared = present
	}
	c.kept = images.AnonymousPaths(&model.Task{Config: map[string]any{"volumes": []string(c.volumes)}}, declared)
	return known
}

// keepVolumes decides which VOLUME paths of the image get lasting volumes in the job with a name, and says so. It
// returns the data that registering the job would lose.
func (r *runAny) keepVolumes(ctx context.Context, o *base.IO, index *imageIndex, name string) (losses []string, err error) {
	have, _, err := o.Client.Jobs().Get(ctx, name, nil)
	if err != nil && !notFound(err) && model.CodeOf(err) != model.CodeDenied {
		return nil, err
	}
	var present []string
	if err != nil {
		have = nil
	} else if t := taskNamed(have, name); t != nil {
		present = compose.AnonymousPaths(t)
	}
	running := have != nil && !hasEnded(have)
	known := r.findVolumes(index, present)
	if running && r.name == "" { // the caller goes on to the next name
		return nil, nil
	}
	if !known && index.pull && !index.quiet {
		index.quiet = true // once for all names
		warn(o, fmt.Sprintf("the volumes of %s cannot be read. If it has a VOLUME, use -v to keep that data through updates", r.image))
	}
	if running || len(r.kept) > 0 {
		if losses, err = r.tryVolumes(ctx, o, name, present); err != nil {
			return nil, err
		}
	}
	for _, dir := range r.kept {
		if !running || !slices.Contains(present, dir) {
			o.Say("The image's VOLUME %s is kept in the volume %s, one for each instance, which outlives the job.", base.Clean(dir), imageVolumeName(name, dir))
			noteEarlierData(ctx, o, imageVolumeName(name, dir)+"[0]")
		}
	}
	for _, dir := range present {
		if !slices.Contains(r.kept, dir) {
			warn(o, fmt.Sprintf("the volume %s is no longer mounted at %s. It keeps its data: see steppe volume list", imageVolumeName(name, dir), dir))
		}
	}
	return losses, nil
}

// noteEarlierData says so if a new container starts on the volume of an earlier one with its name.
func noteEarlierData(ctx context.Context, o *base.IO, volume string) {
	all, _, _ := o.Client.Volumes().List(ctx, nil) // the token may not list them
	if slices.ContainsFunc(all, func(v *model.HostVolume) bool { return v.Name == volume }) {
		o.Say("That volume has the data of an earlier job of this name. To start empty, choose another -name, or delete the volume.")
	}
}

// tryVolumes plans the job. It leaves the new volumes out if the caller may not have them, or if they alone would
// replace a running container, whose data that would destroy.
func (r *runAny) tryVolumes(ctx context.Context, o *base.IO, name string, present []string) (losses []string, err error) {
	with, err := r.plan(ctx, o, name)
	if model.CodeOf(err) == model.CodeInvalid {
		return nil, nil // the check before the registration says it better
	}
	denied := model.CodeOf(err) == model.CodeDenied
	if err != nil && !denied || err == nil && len(with.DataLoss) == 0 {
		return nil, err
	}
	all := r.kept
	r.kept = seq.Select(all, func(dir string) bool { return slices.Contains(present, dir) })
	added := strings.Join(seq.Select(all, func(dir string) bool { return !slices.Contains(present, dir) }), ", ")
	without, other := r.plan(ctx, o, name)
	switch {
	case other == nil && denied:
		warn(o, fmt.Sprintf("the data in the image's VOLUME %s ends with each instance, because the job may not have a volume: %v", added, err))
		return without.DataLoss, nil
	case other == nil && len(without.DataLoss) == 0:
		warn(o, fmt.Sprintf("the data in the image's VOLUME %s ends with the running instance. Save it before the next update, as with %s", added, howToSave))
		return nil, nil
	}
	r.kept = all
	if denied { // the token may not plan at all, and the registration decides
		return nil, nil
	}
	return with.DataLoss, nil
}

func (r *runAny) plan(ctx context.Context, o *base.IO, name string) (*api.JobPlan, error) {
	l, err := r.parse(o, name)
	if err != nil {
		return nil, err
	}
	return o.Client.Jobs().Plan(ctx, l.job, false, nil)
}

// acceptLosses warns of data that an update loses, and asks if somebody is there to answer.
func acceptLosses(ctx context.Context, o *base.IO, losses []string) error {
	warn(o, strings.Join(losses, "\n"))
	if len(losses) > 0 && o.Live && base.Terminal(o.In) != nil && o.Confirm(ctx) != nil {
		return &base.Exit{Code: base.ExitError, Text: "Nothing was changed. To save the data: " + howToSave}
	}
	return nil
}

// noteAnonymous names the VOLUME paths of a service's images for which its job file has no volume. It pulls no image.
func noteAnonymous(ctx context.Context, o *base.IO, job *model.Job) {
	if job.Type == model.JobTypeBatch || job.Type == model.JobTypeSysbatch {
		return
	}
	index := &imageIndex{ctx: ctx, o: o, quiet: true}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			ref := images.Written(job, g, t)
			if ref == "" {
				continue
			}
			declared, _ := index.volumes(ref)
			for _, dir := range images.AnonymousPaths(t, declared) {
				o.Say("Note: the data in the VOLUME %s of task %q ends with each instance. Mount a named volume there to keep it.", base.Clean(dir), t.Name)
			}
		}
	}
}
