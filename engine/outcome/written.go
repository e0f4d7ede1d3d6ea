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
		if l.TakeTime < r.CreateTime || l.IsTaken("/") { // then they are back in a container
			continue
		}
		lines = append(lines, describeMove(r, l))
	}
	if text := describeFolders(r.Namespace, r.App, replaced); text != "" {
		lines = append(lines, "Warning: the new instances lack what the old ones have written outside any volume, which stays in the trash for a week: "+text)
	}
	return lines
}

// describeMove says what a release has moved from a layer into a volume.
func describeMove(r *apps.Release, l *apps.Layer) string {
	dir, app := l.Taken[len(l.Taken)-1], hint.InNamespace(r.Namespace, r.App)
	text := fmt.Sprintf("The files that instance %.8s has written to %s are in the volume.", l.AllocID, dir)
	if len(l.Left) > 0 {
		text = fmt.Sprintf("Warning: the volume has other files in place of %s of instance %.8s. To use only that instance's files: "+
			"steppe app files %s %s %s | steppe volume import -yes %s", strings.Join(seq.Abridge(l.Left, namedFolders), ", "), l.AllocID,
			app, l.ID, hint.Word(dir), hint.InNamespace(r.Namespace, hint.Word(apps.VolumeName(r.App, dir))))
	}
	if !r.WasLive() {
		text += fmt.Sprintf(" (To mount the volume again: steppe set %s -volume %s)", app, hint.Word(dir))
	}
	return text
}

// Unkept returns the lines of an app's status about its files outside of volumes.
func Unkept(namespace, app string, written *apps.Written) (lines []string) {
	running := seq.Select(written.Layers, func(l *apps.Layer) bool { return l.ID == "" })
	if text := describeFolders(namespace, app, running); text != "" {
		lines = append(lines, "Warning: it has files outside any volume, which the next release moves to the trash: "+text)
	}
	trashed := seq.Select(written.Layers, func(l *apps.Layer) bool { return l.ID != "" })
	if text := describeFolders(namespace, app, trashed); text != "" {
		lines = append(lines, "The trash has files of its earlier instances: "+text)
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

// describeFolders names the folders that wait in some layers, and the command that keeps them. It returns "" if there are none.
func describeFolders(namespace, app string, layers []*apps.Layer) string {
	var all []apps.Folder
	for _, l := range seq.Select(layers, func(l *apps.Layer) bool { return l.Erased == "" }) {
		for _, f := range l.Waiting() {
			if i := slices.IndexFunc(all, func(other apps.Folder) bool { return other.Path == f.Path }); i >= 0 {
				all[i].Files += f.Files
				all[i].Bytes += f.Bytes
				all[i].More = all[i].More || f.More
			} else {
				all = append(all, f)
			}
		}
	}
	if len(all) == 0 {
		return ""
	}
	names := seq.Map(all, func(f apps.Folder) string { return fmt.Sprintf("%s (%s)", f.Path, Size(f)) })
	text, target := strings.Join(seq.Abridge(names, namedFolders), ", ")+".", hint.InNamespace(namespace, app)
	var options []string
	for _, f := range all[:min(len(all), namedFolders)] {
		if !f.HoldsCode {
			options = append(options, "-volume "+hint.Word(f.Path))
		}
	}
	if len(options) == 0 {
		return text + " To keep such files, have the app write them to a directory of their own. See: steppe app files " + target
	}
	return fmt.Sprintf("%s To keep them: steppe set %s %s", text, target, strings.Join(options, " "))
}

// Size describes how much a folder holds.
func Size(f apps.Folder) string {
	text := english.Plural(f.Files, "file", "") + ", " + humanize.IBytes(uint64(f.Bytes))
	if f.More {
		return "at least " + text
	}
	return text
}
