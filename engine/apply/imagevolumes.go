package apply

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
)

// maxJobInVolumeName leaves room for the path and the index in a volume's name.
const maxJobInVolumeName = 40

// imageVolumeName returns the name of the volume that persists one VOLUME path of a job's image.
func imageVolumeName(job, dir string) string {
	if len(job) > maxJobInVolumeName || !model.IsVolumeName(job+".") {
		job = fmt.Sprintf("job-%08x", crc32.ChecksumIEEE([]byte(job)))
	}
	return compose.AnonymousLabel(job, dir)
}

// declareVolumes gives each instance a volume of its own for each path in c.kept, as a Compose service gets.
func (c *Container) declareVolumes(group *hclwrite.Body, name string) {
	for _, dir := range c.kept {
		b := group.AppendNewBlock("volume", []string{compose.AnonymousLabel(name, dir)}).Body()
		b.SetAttributeValue("type", cty.StringVal(model.VolumeTypeHost))
		b.SetAttributeValue("source", cty.StringVal(imageVolumeName(name, dir)))
		b.SetAttributeValue("create", cty.True)
		b.SetAttributeValue("per_alloc", cty.True)
		b.SetAttributeValue("access_mode", cty.StringVal(model.AccessSingleWriter))
	}
}

func (c *Container) mountVolumes(task *hclwrite.Body, name string) {
	for _, dir := range c.kept {
		task.AppendNewline()
		b := task.AppendNewBlock("volume_mount", nil).Body()
		b.SetAttributeValue("volume", cty.StringVal(compose.AnonymousLabel(name, dir)))
		b.SetAttributeValue("destination", cty.StringVal(literal(dir)))
	}
}

// FindVolumes sets c.kept to the image's VOLUME paths that no -v option covers. If the image cannot be read, it keeps the
// existing job's paths, so that a registry outage does not detach any data.
func (c *Container) FindVolumes(index *ImageIndex, present []string) (known bool) {
	c.kept = nil
	if c.Once { // as with docker run --rm
		return true
	}
	exposed, _ := index.Ports(c.Image)
	c.exposes = len(exposed) > 0
	declared, known := index.volumes(c.Image)
	if !known {
		declared = present
	}
	c.kept = images.AnonymousPaths(&model.Task{Config: map[string]any{"volumes": []string(c.Volumes)}}, declared)
	return known
}

// KeepVolumes decides which of the image's VOLUME paths get persistent volumes in the named job, and tells the user. It returns
// a description of the data that registering the job would lose.
func (c *Container) KeepVolumes(ctx context.Context, o *Session, index *ImageIndex, name string) (losses []string, err error) {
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
	running := have != nil && !HasEnded(have)
	known := c.FindVolumes(index, present)
	if running && c.Name == "" { // the name is taken, so the caller will try the next one
		return nil, nil
	}
	c.present = apps.Unit{}
	if units := apps.Units(cmp.Or(have, &model.Job{})); len(units) > 0 && c.Name != "" {
		c.present = units[0]
	}
	if err := c.fitCluster(ctx, o, name); err != nil {
		return nil, err
	}
	if !known && index.pull && !index.quiet {
		index.quiet = true // print lookup failures only for the first name tried
		o.warn("the volumes of %s cannot be read: no node has the image, or your token has no host_volume rule. "+
			"If it has a VOLUME, use -v to keep that data through updates", c.Image)
	}
	if running || len(c.kept) > 0 {
		if losses, err = c.tryVolumes(ctx, o, name, present); err != nil {
			return nil, err
		}
	}
	for _, dir := range c.kept {
		if !running || !slices.Contains(present, dir) {
			o.note("The image's VOLUME %s is kept in the volume %s, one for each instance, which outlives the job.", dir, imageVolumeName(name, dir))
			noteEarlierData(ctx, o, imageVolumeName(name, dir)+"[0]")
		}
	}
	for _, dir := range present {
		if !slices.Contains(c.kept, dir) {
			o.warn("the volume %s is no longer mounted at %s. It keeps its data: see steppe volume list", imageVolumeName(name, dir), dir)
		}
	}
	return losses, nil
}

// noteEarlierData tells the user if a new container will reuse the volume of an earlier container with the same name.
func noteEarlierData(ctx context.Context, o *Session, volume string) {
	all, _, _ := o.Client.Volumes().List(ctx, nil) // ignore the error: the token may lack permission to list volumes
	if slices.ContainsFunc(all, func(v *model.HostVolume) bool { return v.Name == volume }) {
		o.note("That volume has the data of an earlier job of this name. To start empty, choose another -name, or delete the volume.")
	}
}

// tryVolumes plans the job with its new volumes. It drops them if the caller lacks permission for them, or if adding them is
// the only reason to replace a running container, which would destroy its data.
func (c *Container) tryVolumes(ctx context.Context, o *Session, name string, present []string) (losses []string, err error) {
	with, err := c.plan(ctx, o, name)
	if model.CodeOf(err) == model.CodeInvalid {
		return nil, nil // the validation before registering gives a better error message
	}
	denied := model.CodeOf(err) == model.CodeDenied
	if err != nil && !denied || err == nil && len(with.DataLoss) == 0 {
		return nil, err
	}
	all := c.kept
	c.kept = seq.Select(all, func(dir string) bool { return slices.Contains(present, dir) })
	added := strings.Join(seq.Select(all, func(dir string) bool { return !slices.Contains(present, dir) }), ", ")
	without, other := c.plan(ctx, o, name)
	switch {
	case other == nil && denied:
		o.warn("the data in the image's VOLUME %s ends with each instance, because the job may not have a volume: %v", added, err)
		return without.DataLoss, nil
	case other == nil && len(without.DataLoss) == 0:
		o.warn("the data in the image's VOLUME %s ends with the running instance. Save it before the next update, as with %s", added, HowToSave)
		return nil, nil
	}
	c.kept = all
	if denied { // no permission to plan, so leave the checks to the registration
		return nil, nil
	}
	return with.DataLoss, nil
}

func (c *Container) plan(ctx context.Context, o *Session, name string) (*api.JobPlan, error) {
	l, err := c.Parse(o, name)
	if err != nil {
		return nil, err
	}
	return o.Client.Jobs().PlanWith(ctx, l.Job, &api.Register{KeepScaled: true}, false, nil)
}

// NoteAnonymous tells the user about VOLUME paths in a service's images for which the job file mounts no volume. It pulls no image.
func NoteAnonymous(ctx context.Context, o *Session, job *model.Job) {
	if job.Type == model.JobTypeBatch || job.Type == model.JobTypeSysbatch {
		return
	}
	index := &ImageIndex{ctx: ctx, o: o, quiet: true}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			ref := images.Written(job, g, t)
			if ref == "" {
				continue
			}
			declared, _ := index.volumes(ref)
			for _, dir := range images.AnonymousPaths(t, declared) {
				o.note("Note: the data in the VOLUME %s of task %q ends with each instance. Mount a named volume there to keep it.", dir, t.Name)
			}
		}
	}
}
