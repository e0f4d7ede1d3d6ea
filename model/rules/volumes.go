package rules

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/replica"
)

// volumes checks a group's volume blocks, their mounts and its CSI plugins.
func (c *checker) volumes(p model.Path, g *model.TaskGroup) {
	for _, v := range g.VolumeRequests() {
		if g.Volumes[v.Name] != nil {
			c.volume(p.Label("volume", v.Name), g, v)
		}
	}
	for _, t := range g.Tasks {
		if t.CSIPluginConfig != nil {
			c.csiPlugin(p.Label("task", t.Name).Attr("csi_plugin"), t.CSIPluginConfig)
		}
		seen := map[string]bool{}
		for i, m := range t.VolumeMounts {
			if m == nil {
				continue
			}
			at := p.Label("task", t.Name).Index("volume_mount", i)
			to := path.Clean("/" + m.Destination)
			if g.Volumes[m.Volume] == nil {
				c.add(at.Attr("volume"), fmt.Sprintf("group %q has no volume %q", g.Name, m.Volume), "name the label of one of its volume blocks")
			}
			switch {
			case to == "/" || subpath.Within(path.Clean(m.Destination), ".."):
				c.add(at.Attr("destination"), "must be a directory inside the task", `such as "/data"`)
			case seen[to]:
				c.add(at.Attr("destination"), "two volumes are mounted at "+to, "")
			}
			seen[to] = true
			c.oneOf(at.Attr("propagation_mode"), cmp.Or(m.PropagationMode, "private"), "private", "host-to-task", "bidirectional")
		}
	}
}

func (c *checker) volume(p model.Path, g *model.TaskGroup, v *model.VolumeRequest) {
	c.oneOf(p.Attr("type"), cmp.Or(v.Type, model.VolumeTypeHost), model.VolumeTypeHost, model.VolumeTypeCSI)
	switch {
	case v.Name == "":
		c.add(p, "a volume needs a label", "")
	case v.Source == "":
		c.add(p, "a volume needs a source", `source = "NAME"; with create = true it is made on first use`)
	case v.Create && !model.IsVolumeName(v.SourceFor(0)):
		c.add(p.Attr("source"), fmt.Sprintf("%q is not a name for a volume", v.Source), model.VolumeNameRule)
	}
	single := v.AccessMode == model.AccessSingleWriter && (v.Create || v.Sticky)
	if v.IsCSI() {
		c.csiVolume(p, v)
		single = model.HasOneWriter(v.AccessMode) || v.AccessMode == "" && v.PluginID != ""
	} else {
		c.hostVolume(p, g, v)
	}
	const settings = "backup, before_backup, max_pause, standby, standby_interval and auto_promote"
	switch {
	case v.Policy("") == nil:
	case v.IsCSI() && v.Policy("").Equal(&model.VolumePolicy{Backup: new(false)}): // it lets release commands run without a copy
	case v.IsCSI():
		c.add(p, settings+" are for host volumes", "copy a CSI or NFS volume with the means of its storage system")
	case v.ReadOnly || v.AccessMode == model.AccessReader:
		c.add(p, settings+" need a block that writes to the volume", "set them there, or with steppe volume set")
	}
	if v.PerAlloc && c.job.OnEveryNode() {
		c.add(p.Attr("per_alloc"), "a "+c.job.Type+" job has one volume on each node", "delete it")
	}
	if g.Update != nil && g.Update.Canary > 0 && (v.PerAlloc || single && !v.ReadOnly) {
		c.add(p, "a canary would use the volume of the instance that it runs beside", "canary = 0")
	}
}

func (c *checker) hostVolume(p model.Path, g *model.TaskGroup, v *model.VolumeRequest) {
	c.oneOf(p.Attr("access_mode"), cmp.Or(v.AccessMode, model.AccessWriter), model.AccessModes...)
	c.oneOf(p.Attr("attachment_mode"), cmp.Or(v.AttachmentMode, model.AttachFileSystem), model.AttachFileSystem)
	if v.MountOptions != nil {
		c.add(p.Attr("mount_options"), "a host volume has no mount options", "delete the block")
	}
	if v.NFS != "" || v.PluginID != "" || v.CloneID != "" || v.HasPluginSettings() {
		c.add(p, "a host volume has no nfs or plugin_id, and no parameters or secrets_from", `write type = "csi"`)
	}
	if v.SizeMB != 0 && !v.Create {
		c.add(p.Attr("size"), "says how a volume is made on first use", "write create = true, or delete it")
	}
	if v.Standby && c.job.OnEveryNode() {
		c.add(p.Attr("standby"), "a "+c.job.Type+" job has one volume on each node", "delete it")
	}
	if v.AutoPromote && g.StopAfter() == 0 {
		c.add(p.Attr("auto_promote"), "needs the fence, or a node that is only cut off would go on writing",
			`add disconnect { stop_on_client_after = "30s" } to the group`)
	}
	for _, problem := range copies.Check(v.Policy(""), v.SizeMB) {
		c.add(p.Attr(problem.Setting), problem.Fault, problem.Hint)
	}
}

// sharedOnPurpose reports whether a command has given the job a volume for all of its instances.
func (c *checker) sharedOnPurpose() bool {
	return slices.ContainsFunc(c.job.Settings, func(s *model.Setting) bool { return s != nil && s.Kind == model.SettingVolume })
}

// weakVolumes warns about volume settings that protect data less than they appear to.
func (c *checker) weakVolumes(p model.Path, g *model.TaskGroup) {
	several := g.Count > 1 || g.Update != nil && g.Update.Canary > 0
	paired := slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return t != nil && t.Env[replica.Env] != "" }) // each has its own
	for _, v := range g.VolumeRequests() {
		switch shared := !v.PerAlloc && !v.ReadOnly; {
		case shared && v.IsCSI() && (g.Count > 1 || c.job.OnEveryNode()) && model.HasOneWriter(v.AccessMode):
			c.add(p, fmt.Sprintf("only one instance of group %q can run, because volume %q allows one writer", g.Name, v.Source),
				"per_alloc = true gives each its own, and the access_mode "+model.AccessMultiNodeMultiWriter+" lets them share one")
		case shared && !v.IsCSI() && several && v.Create && v.AccessMode != model.AccessMultiWriter && !c.sharedOnPurpose() && !paired:
			c.add(p, fmt.Sprintf("all instances of group %q share volume %q, and run on its node", g.Name, v.Source),
				"a volume block with per_alloc = true gives each its own")
		}
	}
	for _, t := range g.Tasks {
		for _, m := range t.VolumeMounts {
			if m != nil && m.SELinuxLabel != "" {
				c.warn(p.Label("task", t.Name), "selinux_label of volume %q has no effect: tasks have no SELinux label of their own, so their files need none",
					m.Volume)
			}
			if m == nil || t.Driver != "raw_exec" {
				continue
			}
			v := g.Volumes[m.Volume]
			if v == nil {
				continue
			}
			// Read-only CSI volumes need no warning, because the node itself mounts them read-only.
			if readOnly := v.ReadOnly || model.OnlyReads(v.AccessMode); readOnly && !v.IsCSI() || !readOnly && m.ReadOnly {
				c.add(p.Label("task", t.Name), fmt.Sprintf("raw_exec cannot keep task %q from writing to volume %q",
					t.Name, m.Volume), "exec and containers can")
			}
		}
	}
}
