package jobcheck

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestOnlyPluginsHaveAnEndpoint(t *testing.T) {
	for task, want := range map[*model.Task]bool{{Driver: "docker"}: false, {Driver: "docker", CSIPluginConfig: &model.TaskCSIPluginConfig{}}: true} {
		if got := variablesOf(&model.Job{}, &model.TaskGroup{}, task)("CSI_ENDPOINT"); got != want {
			t.Errorf("with the csi_plugin block %v: %v", task.CSIPluginConfig, got)
		}
	}
}
