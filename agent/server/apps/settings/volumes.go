package settings

import (
	"context"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// reservedPaths are mounted by the container's runtime or by Steppe.
var reservedPaths = []string{"/proc", "/sys", "/dev", "/alloc", "/local", "/secrets"}

func (d *draft) volumes(ctx context.Context, units []apps.Unit, c *apps.Change) error {
	for _, dir := range c.RemoveVolumes {
		if err := d.removeVolume(units, path.Clean(dir)); err != nil {
			return err
		}
	}
	for _, dir := range c.AddVolumes {
		if err := checkMountPath(dir); err != nil {
			return err
		}
		if path.Clean(dir) == "/app" && units[0].Process() != "" && !d.force { // a deploy checks the paths of a Dockerfile
			return conflict("a volume at /app would hide the code of later releases: keep the data in a directory such as /app/data, or give -force")
		}
		if err := d.addVolume(ctx, units, d.mountPointFor(ctx, units, path.Clean(dir))); err != nil {
			return err
		}
	}
	for _, dir := range c.Disposable {
		if err := d.dispose(units, dir); err != nil {
			return err
		}
	}
	if c.Count != nil && *c.Count > 1 {
		for _, m := range units[0].Task.VolumeMounts {
			if apps.IsImageVolume(units[0].VolumeAt(m.Destination)) {
				d.warn("each instance has its own volume at %s, and does not see the files of the others. To share one: steppe set %s -volume %[1]s",
					m.Destination, d.app.App)
			}
		}
	}
	return nil
}

// isUnusual reports whether a character would not stay text in a mount's path.
func isUnusual(r rune) bool {
	return !unicode.IsPrint(r) || r == unicode.ReplacementChar || strings.ContainsRune(":$", r)
}

func checkMountPath(dir string) error {
	if !path.IsAbs(dir) || path.Clean(dir) == "/" || strings.ContainsFunc(dir, isUnusual) {
		return invalid("%.80q is not the path of a volume: write a directory in the container, such as /app/media", dir)
	}
	for _, reserved := range reservedPaths {
		if strings.HasPrefix(path.Clean(dir)+"/", reserved+"/") {
			return invalid("a volume cannot be at %s, because every container has its own %s", dir, reserved)
		}
	}
	return nil
}

func (d *draft) removeVolume(units []apps.Unit, dir string) error {
	if mountsFile(units, dir) {
		dir = footprint.KeptFiles + dir
	}
	mounting := seq.Select(units, func(u apps.Unit) bool { return u.Setting(apps.KindVolume, dir) != nil })
	if len(mounting) == 0 {
		return model.Errorf(model.CodeNotFound, "no command has mounted a volume at %.80q in %s: see steppe set %s", dir, units[0].Name(), d.app.App)
	}
	for _, u := range mounting {
		u.Unset(u.Setting(apps.KindVolume, dir))
	}
	d.because("volume %s removed", dir)
	return nil
}

// addVolume mounts one volume in all of the services.
func (d *draft) addVolume(ctx context.Context, units []apps.Unit, dir string) error {
	name, size := d.chooseVolume(units, dir)
	added := seq.Select(units, func(u apps.Unit) bool { return u.Setting(apps.KindVolume, dir) == nil })
	for _, u := range added {
		switch has := u.VolumeAt(dir); {
		case u.Image() == "":
			return invalid("%s has the driver %s, which runs no image: give it a volume in its file", u.Name(), u.Task.Driver)
		case has != nil && !apps.IsImageVolume(has):
			return conflict("the file of %s mounts %s at %s: change it there, or fill it from the trash as steppe app files -help shows",
				u.Name(), has.Source, dir)
		case has != nil:
			d.warnOfLeftVolumes(u, has, name)
		}
		if err := d.checkWritten(ctx, u, dir); err != nil {
			return err
		}
		u.Mount(dir, name, size)
	}
	for _, u := range units {
		d.markScope(u, apps.KindVolume, dir)
		if !slices.Contains(added, u) {
			d.takeLateFiles(ctx, u, dir)
		}
	}
	if len(added) == 0 {
		return nil
	}
	d.because("volume %s added", dir)
	if len(d.snap.VolumesNamed(d.namespace, name)) > 0 {
		d.note("%s is the volume %s, with the files that it has. All instances share it, also those of two releases.", dir, name)
	} else if d.role == "" {
		d.note("%s is the new volume %s, which all instances share, so they run on its node.", dir, name)
		if !d.deploys {
			d.note("What the instances have written there moves into it, so each one stops before its successor starts.")
		}
	}
	return d.checkOneNode(units, dir)
}

// chooseVolume prefers the volume that another of the app's services shares at the path, and then the one in which the first
// instance keeps a VOLUME of its image.
func (d *draft) chooseVolume(units []apps.Unit, dir string) (name string, sizeMB int) {
	for _, u := range apps.Units(d.app.Jobs...) {
		if has := u.VolumeAt(dir); has != nil && u.Setting(apps.KindVolume, dir) != nil {
			return has.Source, has.SizeMB
		}
	}
	kept, _ := footprint.KeptPath(dir)
	name = apps.VolumeName(d.app.App, kept)
	if has := units[0].VolumeAt(dir); apps.IsImageVolume(has) && len(d.snap.VolumesNamed(d.namespace, has.SourceFor(0))) > 0 {
		name = has.SourceFor(0)
	}
	if existing := d.snap.VolumesNamed(d.namespace, name); len(existing) > 0 {
		return name, existing[0].SizeMB
	}
	if d.role != "" {
		return name, 0
	}
	return name, d.sizeUnderQuota(name)
}

func (d *draft) warnOfLeftVolumes(u apps.Unit, own *model.VolumeRequest, shared string) {
	for i := range u.Group.Count {
		if name := own.SourceFor(i); name != shared && len(d.snap.VolumesNamed(d.namespace, name)) > 0 {
			d.warn("the files of the volume %s are not copied into the shared one. To get them: steppe volume export %s", name,
				hint.InNamespace(d.namespace, hint.Word(name)))
		}
	}
}

// checkOneNode refuses a shared volume for services that are tied to different nodes. That they merely run on several needs -force.
func (d *draft) checkOneNode(units []apps.Unit, dir string) error {
	tied, running := map[string]string{}, map[string]bool{} // by the ID and by the name of a node
	for _, u := range units {
		apart := func(c *model.Constraint) bool {
			return c.Operand == "distinct_hosts" && c.RTarget != "false" && u.Group.Count > 1
		}
		if u.Job.Type == model.JobTypeSystem || slices.ContainsFunc(slices.Concat(u.Job.Constraints, u.Group.Constraints), apart) {
			return conflict("the volume at %s can be on one node only, and the instances of %s must run on different ones: use an NFS share", dir, u.Name())
		}
		for _, r := range u.Group.VolumeRequests() {
			for i := 0; !r.IsCSI() && (i == 0 || r.PerAlloc && i < u.Group.Count); i++ {
				for _, v := range d.snap.VolumesNamed(d.namespace, r.SourceFor(i)) {
					tied[v.NodeID] = v.Name + " on " + d.nodeName(v.NodeID)
				}
			}
		}
		for a := range d.snap.AllocsByJob(d.namespace, u.Job.ID) {
			if !a.Terminal() && a.TaskGroup == u.Group.Name && d.role == "" {
				running[a.NodeName] = true
			}
		}
	}
	switch {
	case len(tied) > 1:
		places := seq.Map(seq.SortedKeys(tied), func(id string) string { return tied[id] })
		return conflict("the volume at %s can be on one node only, and the app has the volumes %s: bring them together with steppe volume move",
			dir, strings.Join(seq.Abridge(places, 5), " and "))
	case len(running) > 1 && !d.force && !d.deploys:
		return conflict("the volume at %s can be on one node only, and %s runs on %s. To move all of its instances to one node, give -force; "+
			"to stay on several, use an NFS share", dir, d.app.App, strings.Join(seq.Abridge(seq.SortedKeys(running), 5), " and "))
	}
	return nil
}

func (d *draft) nodeName(id string) string {
	if n := d.snap.Node(id); n != nil {
		return n.Name
	}
	return "a node that is gone"
}
