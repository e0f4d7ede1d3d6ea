package alerts

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/standing"
)

func newDatabase() *model.Job {
	job := newJob("db", model.JobTypeService, 1)
	job.Meta = map[string]string{apps.MetaDatabase: "postgres"}
	job.TaskGroups[0].Tasks = []*model.Task{{Name: "t", Env: map[string]string{}}}
	return job
}

func TestAReplicaThatHasAllCommitsButCannotTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, job := newWorld(t), newDatabase()
		job.TaskGroups[0].Tasks[0].Env[replica.Env] = job.ID
		a := newAlloc(job, 0, event(model.EventStarted))
		a.Volumes = []*model.VolumeClaim{{ID: "data"}}
		w.put(job, a, &replica.Pair{
			Namespace: job.Namespace, Name: job.ID, Primary: replica.Member{VolumeID: "data"}, Mode: replica.InSync,
			Problem: "the replica on node n2 does not let its node log in",
		})
		w.after(aloneAfter+10*time.Second, "warning replica_missing database db")
		w.episodes(1, "does not let its node log in")
	})
}

func TestRejectedSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, job := newWorld(t), newDatabase()
		w.put(job, newAlloc(job, 0, event(model.EventStarted)))
		w.after(time.Minute)
		notice := event(model.EventDriver)
		notice.Details = map[string]string{standing.SettingsRejected: "lacks the changes of port"}
		a := newAlloc(job, 0, event(model.EventStarted))
		a.TaskStates["t"].Events = append(a.TaskStates["t"].Events, notice)
		w.put(a)
		w.after(10*time.Second, "warning settings_rejected database db")
		w.put(newAlloc(job, 0, event(model.EventStarted)))
		w.after(2 * time.Minute)
		w.episodes(1, "lacks the changes of port")
	})
}
