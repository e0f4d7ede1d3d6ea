package compose

import (
	"runtime"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

func TestOlderServiceGetsTheModesOfItsDirectories(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there do containers have the users that own the files")
	}
	const text = "services: {web: {image: x, volumes: ['./fresh:/data']}}"
	inProject(t, nil)
	isMark := func(f *model.Template) bool { return f.EmbeddedTmpl == markText && f.Perms == "0755" }
	older := applied(t, Site{Name: "p"}, convert.Options{}, text)["web"]
	task := older.TaskGroups[0].Tasks[0]
	task.Templates = slices.DeleteFunc(task.Templates, isMark)

	group := applied(t, Site{Name: "p", Own: []*model.Job{older}}, convert.Options{}, text)["web"].TaskGroups[0]
	if !slices.ContainsFunc(group.Tasks[0].Templates, isMark) {
		t.Error("the directory has no mode")
	}
	if got, want := group.Volumes[projectVolume].Source, older.TaskGroups[0].Volumes[projectVolume].Source; got != want {
		t.Errorf("the data is in the volume %s, want %s", got, want)
	}
}
