package outcome

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
)

// namedFolders keeps the lines about written files short.
const namedFolders = 3

// Files returns the lines that follow a release which has moved written files to the trash, or out of it. The caller has to
// clean them for a terminal.
func Files(ctx context.Context, client *api.Client, r *apps.Release) (lines []string) {
	written, err := client.Apps().Written(ctx, r.App, &api.Query{Namespace: r.Namespace})
	if err != nil { // app status tells the same
		return nil
	}
	var replaced []*apps.Layer
	for _, l := range written.Layers {
		if l.StartTime < r.CreateTime && (l.Stopping || l.EndTime >= r.CreateTime) {
			replaced = append(replaced, l)
		}
		if l.TakeTime >= r.CreateTime && !l.IsTaken("/") { // otherwise they are back in a container
			lines = append(lines, describeMoves(r, l)...)
		}
	}
	if !slices.ContainsFunc(replaced, func(l *apps.Layer) bool { return len(l.WaitingData()) > 0 }) {
		return lines
	}
	app, _, err := client.Apps().Get(ctx, r.App, &api.Query{Namespace: r.Namespace})
	if err != nil {
		return lines
	}
	if data := dataIn(replaced, app.Services); len(data) > 0 {
		lines = append(lines, "Warning: the new instances lack the data that the old ones had outside of any volume. "+inTrash(r.Namespace, r.App, data))
	}
	return lines
}

// describeMoves says what a release has moved from a layer into volumes. That anonymous volumes pass on is no news.
func describeMoves(r *apps.Release, l *apps.Layer) (lines []string) {
	app := hint.InNamespace(r.Namespace, r.App)
	for _, dir := range l.Taken {
		left := seq.Select(l.Left, func(name string) bool { return subpath.Within(name, dir) })
		switch {
		case len(left) > 0:
			lines = append(lines, fmt.Sprintf("Warning: the volume has other files in place of %s of instance %.8s. To use only that instance's files: "+
				"steppe app files %s %s %s | steppe volume import -yes %s", strings.Join(seq.Abridge(left, namedFolders), ", "), l.AllocID,
				app, l.ID, hint.Word(dir), hint.InNamespace(r.Namespace, hint.Word(apps.VolumeName(r.App, dir)))))
		case !slices.ContainsFunc(l.Folders, func(f apps.Folder) bool { return f.Volume && f.Path == dir }):
			lines = append(lines, fmt.Sprintf("What instance %.8s has written to %s is in the volume.", l.AllocID, dir))
		}
	}
	if len(lines) > 0 && !r.WasLive() {
		lines = append(lines, fmt.Sprintf("If it is no longer mounted: steppe set %s -volume %s", app, hint.Word(l.Taken[len(l.Taken)-1])))
	}
	return lines
}

// Unkept returns the lines of an app's status about its data outside of volumes.
func Unkept(namespace, app string, services []apps.Service, written *apps.Written) (lines []string) {
	running := seq.Select(written.Layers, func(l *apps.Layer) bool { return l.ID == "" })
	if data := dataIn(running, services); len(data) > 0 {
		lines = append(lines, fmt.Sprintf("It has data outside of any volume, and so in no backup: %s. Its next release keeps that, or asks you. %s",
			pathsOf(data), howToKeep(namespace, app, data)))
	}
	trashed := seq.Select(written.Layers, func(l *apps.Layer) bool { return l.ID != "" })
	if data := dataIn(trashed, services); len(data) > 0 {
		lines = append(lines, "Earlier instances had data outside of any volume. "+inTrash(namespace, app, data))
	}
	for _, l := range trashed {
		if l.Erased != "" && len(l.Waiting()) > 0 {
			lines = append(lines, fmt.Sprintf("Warning: the files that instance %.8s has written to %s have left the trash early, because %s.",
				l.AllocID, l.Waiting()[0].Path, l.Erased))
		}
	}
	if len(written.Silent) > 0 {
		lines = append(lines, fmt.Sprintf("Its files outside of volumes are unknown on %s.", strings.Join(seq.Abridge(written.Silent, namedFolders), ", ")))
	}
	return lines
}

// dataIn returns the data that waits in some layers, except for what their services call disposable.
func dataIn(layers []*apps.Layer, services []apps.Service) (all []apps.Data) {
	for _, l := range layers {
		for _, data := range l.WaitingData() {
			disposes := func(s apps.Service) bool {
				return s.Job == l.JobID && s.Task == l.Task && apps.IsAmong(data.Path, s.Disposable)
			}
			if !slices.ContainsFunc(services, disposes) {
				seq.AddOnce(&all, data)
			}
		}
	}
	return all
}

func pathsOf(data []apps.Data) string {
	return strings.Join(seq.Abridge(seq.Map(data, func(d apps.Data) string { return d.Path }), namedFolders), ", ")
}

func inTrash(namespace, app string, data []apps.Data) string {
	return fmt.Sprintf("It stays in the trash for a week: %s. %s", pathsOf(data), howToKeep(namespace, app, data))
}

func howToKeep(namespace, app string, data []apps.Data) string {
	target := hint.InNamespace(namespace, app)
	options := seq.Map(seq.Select(data, apps.Data.CanBeVolume), func(d apps.Data) string { return "-volume " + hint.Word(d.Path) })
	if len(options) == 0 {
		return "To keep such files, have the app write them to a directory of their own. See: steppe app files " + target
	}
	return fmt.Sprintf("To keep it now: steppe set %s %s", target, strings.Join(options, " "))
}

// Size describes how much a folder holds.
func Size(f apps.Folder) string {
	text := english.Plural(f.Files, "file", "") + ", " + humanize.IBytes(uint64(f.Bytes))
	if f.More {
		return "at least " + text
	}
	return text
}
