package alerts

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
)

func TestBackups(t *testing.T) {
	config := func() backup.Config { return backup.Config{OverdueAt: time.Now().Add(time.Hour).UnixNano()} }
	story(t, "a failure becomes overdue, and ends when backups are turned off", func(w *world) {
		c := config()
		w.put(new(c))
		w.after(time.Minute)
		c.Saving.Problem = "the bucket is gone"
		w.put(new(c))
		w.after(2*tick, "warning backup_failed backups")
		w.after(time.Hour, "critical backup_overdue backups", "warning backup_failed backups")
		c.Settings.Disabled = true
		w.put(new(c))
		w.after(2 * tick)
	})
	story(t, "a standby cluster reports only that it is not current", func(w *world) {
		standby := func(f backup.Following) *backup.Config {
			return &backup.Config{Recovery: &backup.Recovery{Following: &f}}
		}
		w.put(&model.SchedulerConfiguration{RestoreHold: true}, newNode("n1", model.NodeStatusDown),
			standby(backup.Following{Problem: "the bucket is gone", ProblemSince: time.Now().UnixNano()}))
		w.receiver(alert.Receiver{Name: "chat"})
		w.receiver(alert.Receiver{Name: "beat", Kind: alert.Heartbeat, Interval: time.Minute})
		w.after(4 * time.Minute)
		w.after(2*time.Minute, "critical backup_overdue the standby cluster")
		w.put(standby(backup.Following{}))
		w.after(2 * time.Minute)
		w.told("chat", "firing 1", "resolved 1")
		w.told("beat")
	})
	story(t, "a lesser failure replaces that of a lost address", func(w *world) {
		c := config()
		c.Displaced, c.Saving.Problem = true, "another cluster has the address"
		w.put(new(c))
		w.after(2*tick, "critical backup_failed backups")
		c.Displaced, c.Saving.Problem = false, "the bucket is full"
		w.put(new(c))
		w.after(3*tick, "warning backup_failed backups")
	})
	story(t, "backups that never run become overdue", func(w *world) {
		w.put(new(config()))
		w.after(59 * time.Minute)
		w.after(2*time.Minute, "critical backup_overdue backups")
	})
	story(t, "volumes share the alert of their namespace, and a move raises none", func(w *world) {
		v := model.HostVolume{ID: "a", Name: "db", Namespace: "default", PluginID: model.VolumePlugin, Closed: model.VolumeMoving}
		w.put(new(config()), new(v), &backup.Volume{ID: "a", Name: "db", Namespace: "default", Problem: "it is being moved"})
		w.after(5 * time.Minute)
		v.ID, v.Closed = "b", ""
		w.put(new(v), &backup.Volume{ID: "b", Name: "files", Namespace: "default", Problem: "its node is down"})
		w.after(2*tick, "warning backup_failed volumes of namespace default")
		w.put(&backup.Volume{ID: "a", Name: "db", Namespace: "default"},
			&backup.Volume{ID: "b", Name: "files", Namespace: "default", Damage: "a pack is missing"})
		w.after(2*time.Minute, "critical backup_verification_failed volumes of namespace default")
	})
}
