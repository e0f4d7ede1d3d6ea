package releases

import (
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// CheckLogins refuses a write that opens an app by renaming a service, whose login or password is a setting and would end with it.
func (c *Change) CheckLogins() error {
	for _, job := range apps.Of(c.Before.JobsIn(c.Namespace), c.App).Jobs {
		for _, s := range seq.Select(job.Settings, func(s *model.Setting) bool { return apps.IsGuard(s.Kind) }) {
			if now := c.After.Job(job.Namespace, job.ID); now != nil && hasUnit(now, s) {
				continue
			}
			before, after := c.guards(c.Before), c.guards(c.After)
			for _, address := range seq.SortedKeys(after) {
				if guard, had := before[address]; after[address] == "" && (guard != "" || !had) {
					return model.Errorf(model.CodeConflict, "%s would be open to everybody, because the %s would end with the service %s: "+
						"write it into the file, or first end it with steppe domain add %s",
						address, apps.Describe(s), job.ID, hint.InNamespace(c.Namespace, c.App))
				}
			}
		}
	}
	return nil
}

func hasUnit(job *model.Job, s *model.Setting) bool {
	_, found := apps.UnitOf(job, s.Group, s.Task)
	return found
}
