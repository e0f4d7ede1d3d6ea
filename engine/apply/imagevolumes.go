package apply

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"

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
func (c *Container) FindVolumes(index *ImageIndex, present []string) {
	c.kept = nil
	if c.Once { // as with docker run --rm
		return
	}
	exposed, _ := index.Ports(c.Image)
	c.exposes = len(exposed) > 0
	declared, known := index.volumes(c.Image)
	if !known {
		declared = present
	}
	c.kept = images.AnonymousPaths(&model.Task{Config: map[string]any{"volumes": []string(c.Volumes)}}, declared)
}

// KeepVolumes decides which of the image's VOLUME paths get persistent volumes in the named job, and tells the user.
func (c *Container) KeepVolumes(ctx context.Context, o *Session, index *ImageIndex, name string) error {
	have, _, err := o.Client.Jobs().Get(ctx, name, nil)
	if err != nil && !notFound(err) && model.CodeOf(err) != model.CodeDenied {
		return err
	}
	var present []string
	if err != nil {
		have = nil
	} else if u, found := apps.UnitOf(have, have.TaskGroups[0].Name, name); found {
		present = compose.AnonymousPaths(u.Task)
	}
	running := have != nil && !HasEnded(have)
	c.FindVolumes(index, present)
	if running && c.Name == "" { // the name is taken, so the caller will try the next one
		return nil
	}
	c.present = apps.Unit{}
	if units := apps.Units(cmp.Or(have, &model.Job{})); len(units) > 0 && c.Name != "" {
		c.present = units[0]
	}
	if err := c.fitCluster(ctx, o, name); err != nil {
		return err
	}
	if len(c.kept) > 0 {
		c.dropDenied(ctx, o, name, present)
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
	return nil
}

// noteEarlierData tells the user if a new container will reuse the volume of an earlier container with the same name.
func noteEarlierData(ctx context.Context, o *Session, volume string) {
	all, _, _ := o.Client.Volumes().List(ctx, nil) // ignore the error: the token may lack permission to list volumes
	if slices.ContainsFunc(all, func(v *model.HostVolume) bool { return v.Name == volume }) {
		o.note("That volume has the data of an earlier job of this name. To start empty, choose another -name, or delete the volume.")
	}
}

// dropDenied does without new named volumes if the caller lacks the permission for them. The image's VOLUME paths then stay anonymous.
func (c *Container) dropDenied(ctx context.Context, o *Session, name string, present []string) {
	all := c.kept
	if _, err := c.plan(ctx, o, name); model.CodeOf(err) != model.CodeDenied { // the registration reports other errors better
		return
	}
	c.kept = seq.Select(all, func(dir string) bool { return slices.Contains(present, dir) })
	if _, err := c.plan(ctx, o, name); err != nil { // it may not plan at all
		c.kept = all
	}
}

func (c *Container) plan(ctx context.Context, o *Session, name string) (*api.JobPlan, error) {
	l, err := c.Parse(o, name)
	if err != nil {
		return nil, err
	}
	return o.Client.Jobs().PlanWith(ctx, l.Job, &api.Register{KeepScaled: true}, false, nil)
}
