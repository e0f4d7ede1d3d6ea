package replace_test

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/replace"
)

func sized(change ...func(*model.Job, *model.Task)) *model.Job {
	task := &model.Task{Name: "t", Driver: "docker", Config: map[string]any{"image": "i"}, Resources: &model.Resources{CPU: 100, MemoryMB: 64, CPULimit: 1}}
	volumes := map[string]*model.VolumeRequest{"v": {SizeMB: 100}}
	job := &model.Job{TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{task}, Volumes: volumes}}}
	for _, f := range change {
		f(job, task)
	}
	return job
}

func TestWhichSizesChangeInPlace(t *testing.T) {
	type change = func(*model.Job, *model.Task)
	plain := func(*model.Job, *model.Task) {}
	cpu := func(_ *model.Job, t *model.Task) { t.Resources.CPU = 200 }
	memory := func(_ *model.Job, t *model.Task) { t.Resources.MemoryMB = 128 }
	volume := func(mb int) change {
		return func(j *model.Job, _ *model.Task) { j.TaskGroups[0].Volumes["v"].SizeMB = mb }
	}
	tuned := func(_ *model.Job, t *model.Task) {
		t.Templates = []*model.Template{{EmbeddedTmpl: `{{ env "NOMAD_MEMORY_LIMIT" }}`}}
	}
	for name, tc := range map[string]struct {
		both, next change
		inPlace    bool
	}{
		"cpu":                    {plain, cpu, true},
		"memory":                 {plain, memory, true},
		"no CPU limit any more":  {plain, func(_ *model.Job, t *model.Task) { t.Resources.CPULimit = 0 }, true},
		"hard limit":             {plain, func(_ *model.Job, t *model.Task) { t.Config[model.ConfigMemoryLimit] = 512 }, true},
		"larger volume":          {plain, volume(200), true},
		"smaller volume":         {plain, volume(80), false},
		"cores":                  {plain, func(_ *model.Job, t *model.Task) { t.Resources.CPU, t.Resources.Cores = 0, 1 }, false},
		"cpu and image":          {plain, func(j *model.Job, t *model.Task) { cpu(j, t); t.Config["image"] = "j" }, false},
		"memory that is read":    {tuned, memory, false},
		"cpu beside that":        {tuned, cpu, true},
		"cpu in an argument":     {func(_ *model.Job, t *model.Task) { t.Config["args"] = []any{"${NOMAD_CPU_LIMIT}"} }, cpu, false},
		"a template from a file": {func(_ *model.Job, t *model.Task) { t.Templates = []*model.Template{{SourcePath: "f"}} }, cpu, false},
		"database":               {func(j *model.Job, _ *model.Task) { j.Meta = map[string]string{policy.DatabaseLabel: "postgres"} }, cpu, false},
	} {
		from, to := sized(tc.both), sized(tc.both, tc.next)
		resized, _ := replace.WithSizes(from, to, "g")
		if got := !replace.Needed(resized, to, "g"); got != tc.inPlace || !replace.Needed(from, to, "g") {
			t.Errorf("%s: in place = %t, want %t, and the earlier job must stay as it is", name, got, tc.inPlace)
		}
	}
}

func TestAFirstCPULimitReplacesNothing(t *testing.T) {
	unlimited := sized(func(_ *model.Job, t *model.Task) { t.Resources.CPULimit = 0 })
	if replace.Needed(unlimited, sized(), "g") || unlimited.TaskGroups[0].Tasks[0].Resources.CPULimit != 0 {
		t.Error("it replaces the instances, or changes the earlier job")
	}
}
