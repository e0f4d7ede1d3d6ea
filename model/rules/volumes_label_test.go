package rules

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestSELinuxLabelWarns(t *testing.T) {
	j := &model.Job{TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{{
		Name: "t", VolumeMounts: []*model.VolumeMount{{Volume: "data", SELinuxLabel: "Z"}},
	}}}}}
	c := &checker{job: j}
	c.weakVolumes(model.JobPath, j.TaskGroups[0])
	if len(c.problems) != 1 || !strings.Contains(c.problems[0].Message, `selinux_label of volume "data" has no effect`) {
		t.Error(c.problems)
	}
}
