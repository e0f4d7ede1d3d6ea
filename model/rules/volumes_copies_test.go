package rules_test

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

func volumeJob(t *testing.T, settings string) *model.Job {
	t.Helper()
	src := fmt.Sprintf("job \"db\" {\ngroup \"g\" {\nvolume \"v\" {\nsource = \"data\"\n%s\n}\ntask \"t\" {\n"+
		"driver = \"exec\"\nconfig { command = \"/bin/true\" }\n}\n}\n}\n", settings)
	parsed, err := jobspec.Parse("db.hcl", []byte(src), jobspec.Options{})
	if err != nil {
		t.Fatal(err)
	}
	parsed.Job.Canonicalize()
	return parsed.Job
}

func TestSettingsOfVolumes(t *testing.T) {
	for settings, want := range map[string]string{
		"backup = false": "",
		"standby = true\nstandby_interval = \"10s\"\nmax_pause = \"5s\"\nbefore_backup = [\"sync\"]": "",
		"create = true\nsize = 1024":                "",
		"size = 1024":                               "write create = true",
		"create = true\nsize = 10":                  "must be between 64 MB",
		"standby_interval = \"10s\"":                "no effect without a standby",
		"standby = true\nstandby_interval = \"1s\"": "must be between 5s",
		"standby = true\nauto_promote = true":       "needs the fence",
		"read_only = true\nbackup = false":          "need a block that writes",
		"type = \"csi\"\nstandby = true":            "are for host volumes",
		"before_backup = [\"\"]":                    "names no program",
	} {
		job := volumeJob(t, settings)
		wantProblem(t, job, want)
	}
}

func TestLeavingAVolumeOutOfBackupsShowsInThePlan(t *testing.T) {
	diff := jobdiff.Of(volumeJob(t, ""), volumeJob(t, "backup = false"), false)
	if f := diff.TaskGroups[0].Objects[0].Fields; len(f) != 1 || f[0].Name != "Backup" || f[0].New != "false" {
		t.Errorf("the difference is %+v", f)
	}
}
