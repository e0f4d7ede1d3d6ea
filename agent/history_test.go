package agent

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/model"
)

// TestVersionsOfJobs: the configuration, which imports nothing, and the rule agree.
func TestVersionsOfJobs(t *testing.T) {
	cfg := config.Default()
	if cfg.Server.JobTrackedVersions != model.DefaultKeptVersions {
		t.Errorf("%d versions are kept when nobody says another number", cfg.Server.JobTrackedVersions)
	}
	cfg.Server.Enabled = true
	for n, bad := range map[int]bool{0: true, 1: false, model.MaxKeptVersions: false, model.MaxKeptVersions + 1: true} {
		cfg.Server.JobTrackedVersions = n
		if _, err := cfg.Validate(); (err != nil && strings.Contains(err.Error(), "job_tracked_versions")) != bad {
			t.Errorf("%d versions: %v", n, err)
		}
	}
}
