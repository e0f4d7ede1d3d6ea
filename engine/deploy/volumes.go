package deploy

import (
	"path"
	"slices"

	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
)

// checkVolumes finds the shared volumes that hide files which the Dockerfile copies. A volume keeps those of its first release, so one
// that hides them all would have every release serve the old code.
func (r *run) checkVolumes() error {
	asked := seq.Map(r.Volumes, func(dir string) apps.Volume { return apps.Volume{Path: path.Clean(dir)} })
	for _, v := range append(asked, seq.Select(r.web().Volumes, func(v apps.Volume) bool { return v.Source == apps.FromSetting })...) {
		copied, workDir := r.copiedPaths()
		hidden := seq.Select(copied, func(dest string) bool { return subpath.Within(dest, v.Path) })
		switch {
		case len(hidden) == 0:
		case !r.Force && (len(hidden) == len(copied) || subpath.Within(workDir, v.Path)):
			if v.Source != apps.FromSetting {
				return conflict("a volume at %s would hide the code of later releases: give a directory such as %[1]s/data, or -force", v.Path)
			}
			return conflict("the volume at %s would hide the new code: keep the data in a directory of its own, as with "+
				"steppe set %s -remove-volume %[1]s -volume %[1]s/data, or give -force", v.Path, r.Name)
		default:
			r.warn("the volume at " + v.Path + " keeps its files, so the app does not see what this build copies to " + hidden[0])
		}
	}
	return nil
}

// copiedPaths returns the targets of COPY and ADD in the image, and its working directory, as far as they show without the base image.
func (r *run) copiedPaths() (paths []string, workDir string) {
	plan, err := dockerfile.Outline(r.code.Dockerfile, r.Build.Input.Target, r.Build.Input.Args)
	if err != nil { // the build reports it
		return nil, ""
	}
	for i := len(plan.Stages) - 1; i != dockerfile.NoStage; i = plan.Stages[i].Base {
		for _, step := range seq.Select(plan.Stages[i].Steps, func(s dockerfile.Step) bool { return s.Copy != nil }) {
			paths = append(paths, path.Clean(step.Copy.Dest))
		}
	}
	return paths, plan.Config.Config.WorkingDir
}

// noteImageVolumes says what a VOLUME means that the web process has for the first time.
func (r *run) noteImageVolumes(b *apply.Bundle) {
	for _, u := range seq.Select(apps.Units(b.Parsed()...), func(u apps.Unit) bool { return u.Process() == web }) {
		for _, m := range u.Task.VolumeMounts {
			if !slices.ContainsFunc(r.web().Volumes, func(v apps.Volume) bool { return v.Path == m.Destination }) {
				r.say("  %-9s %s: each instance has its own, so a release stops the old one first. For uploads, share one: steppe set %s -volume %[2]s",
					"volume", m.Destination, r.Name)
			}
		}
	}
}
