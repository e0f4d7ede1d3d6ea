package outlook

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/replica"
)

// logLag is how far the shipped log of a database may be behind.
const logLag = time.Minute

func (m *machine) assessData() {
	seen := map[string]bool{}
	for _, v := range m.volumes[m.ID] {
		if seen[v.ID] || v.State != model.VolumeReady {
			continue
		}
		set := copies.Together(m.snap, v)
		for _, member := range set.Volumes {
			seen[member.ID] = true
		}
		if !slices.ContainsFunc(set.Users, func(u copies.User) bool { return u.Job.OnEveryNode() }) {
			m.assessSet(set)
		}
	}
}

func (m *machine) assessSet(set *copies.Set) {
	v := set.Volumes[0]
	pair := m.snap.PairOn(v)
	var names []string
	for _, u := range set.Users {
		names = append(names, m.appsOf(u.Job)...)
	}
	if len(names) == 0 {
		names = []string{"volume " + v.Name}
	}
	switch {
	case pair.IsSpare(v.ID) && !(m.leaderless && pair.Mode != replica.Alone):
		return
	case pair != nil && pair.Mode == replica.InSync && !m.leaderless:
		if pair.Asynchronous {
			r := loss.Risk{Harm: loss.Recent, Volumes: set.Names(), CopiedAt: pair.Since, Cure: "set synchronous_commit to on"}
			m.add(v.Namespace, names, r, "loses its newest commits to "+pair.Name+", which do not wait for the replica")
		}
		return
	case pair != nil && (pair.Mode == replica.InSync || pair.IsSpare(v.ID)):
		m.add(v.Namespace, names, loss.Risk{Harm: loss.NoLeader, Down: true}, "is down until you act, because the database "+pair.Name+" needs a leader")
		return
	}
	at, every := m.newestCopy(set, pair)
	r := loss.Risk{Harm: loss.Recent, Down: m.stops(set), Volumes: set.Names(), CopiedAt: at, Cure: m.cureFor(set, pair)}
	what := strings.Join(seq.Abridge(r.Volumes, 3), ", ")
	text := "loses up to " + roughly(max(m.now.Sub(time.Unix(0, at)), every)) + " of writes to " + what
	if at == 0 {
		r.Harm, text = loss.Total, "loses all data in "+what
	}
	if r.Down {
		text = "is down until you act, and " + text
	} else if !m.promotes(set) && slices.ContainsFunc(set.Users, func(u copies.User) bool { return !u.Job.Stop }) {
		text = "has an instance down until you act, and " + text
	}
	if why := m.trial.homeless[v.ID]; why != "" {
		text += "; " + why
	}
	m.add(v.Namespace, names, r, text)
}

// promotes reports whether a set's standby takes over by itself.
func (m *machine) promotes(set *copies.Set) bool {
	v := set.Volumes[0]
	return v.Policy != nil && v.Policy.AutoPromote && set.Unfenced() == nil && m.standbyAt(v) != 0 && !m.leaderless && m.trial.homeless[v.ID] == ""
}

// stops reports whether a group that uses a set is left without an instance, and gets none by itself.
func (m *machine) stops(set *copies.Set) bool {
	return !m.promotes(set) && slices.ContainsFunc(set.Users, func(u copies.User) bool {
		g := group{job: model.NamespacedID{Namespace: u.Job.Namespace, ID: u.Job.ID}, name: u.Group.Name}
		_, others := g.count(m.snap, m.ID)
		return !u.Job.Stop && (others == 0 || apps.Replicated(u.Job))
	})
}

func (m *machine) standbyAt(v *model.HostVolume) int64 {
	if s := m.snap.VolumeCopies(v.ID).Standby; s != nil && isUp(m.snap.Node(s.NodeID)) {
		return s.At
	}
	return 0
}

// newestCopy returns the time of the copy from which a set would come back, or 0, and how old such a copy may usually get.
func (m *machine) newestCopy(set *copies.Set, pair *replica.Pair) (at int64, every time.Duration) {
	at = slices.Min(seq.Map(set.Volumes, m.savedAt))
	if job := m.snap.DatabaseOn(set.Volumes[0]); job != nil && at != 0 {
		every = logLag
	}
	standby := slices.Min(seq.Map(set.Volumes, m.standbyAt))
	if standby > at {
		at, every = standby, set.StandbyEvery()
	}
	if pair != nil && pair.Replica.Data != "" && pair.Since > at {
		return pair.Since, 0
	}
	return at, every
}

// outlives reports whether another machine is up. An empty ID stands for a bucket.
func (m *machine) outlives(id string) bool {
	serves := slices.ContainsFunc(m.voters, func(s Server) bool { return s.ID == id && !s.Down })
	return id == "" || id != m.ID && (serves || isUp(m.snap.Node(id)))
}

// savedAt returns the time up to which backups that outlive the machine have a volume's data, or 0.
func (m *machine) savedAt(v *model.HostVolume) int64 {
	if c := m.snap.BackupConfig(); c == nil || !m.outlives(c.Destination.MachineID) {
		return 0
	}
	var at int64
	if saved := m.snap.BackupVolume(v.ID); saved != nil && saved.Last() != nil && !saved.Last().Damaged {
		at = saved.Last().At
	}
	if job := m.snap.DatabaseOn(v); job != nil {
		for _, w := range m.snap.RestoreWindows(job.Namespace, job.ID) {
			at = max(at, w.To)
		}
	}
	return at
}

func (m *machine) cureFor(set *copies.Set, pair *replica.Pair) string {
	v, config := set.Volumes[0], cmp.Or(m.snap.BackupConfig(), &backup.Config{})
	switch job, owner := m.snap.DatabaseOn(v), m.snap.PolicyOwner(v); {
	case m.snap.Count(state.TableNodes) == 1 && m.savedAt(v) != 0:
		return "add machines: steppe join-token create"
	case m.snap.Count(state.TableNodes) == 1 && config.Destination.MachineID == m.ID:
		return "keep the backups on another machine, or in a bucket: steppe backup init -help"
	case m.snap.Count(state.TableNodes) == 1 && m.snap.BackupConfig() == nil:
		return "steppe backup init"
	case m.snap.Count(state.TableNodes) == 1, set.Obstacle != "" && pair == nil:
		return "see steppe backup status"
	case pair != nil:
		return "its replica is not in sync: see steppe db list"
	case job != nil:
		return "steppe set " + hint.InNamespace(v.Namespace, "-replica "+job.ID)
	case set.StandbyEvery() > 0:
		return ""
	case owner != nil:
		return fmt.Sprintf("write standby = true in the volume block of job %q", owner.ID)
	}
	return "steppe volume set " + hint.InNamespace(v.Namespace, "-standby "+hint.Word(v.Name))
}

// roughly rounds a duration up, in words.
func roughly(d time.Duration) string {
	unit, name := time.Minute, "minute"
	if d > 48*time.Hour {
		unit, name = 24*time.Hour, "day"
	} else if d > 90*time.Minute {
		unit, name = time.Hour, "hour"
	}
	if n := (d + unit - 1) / unit; n > 1 {
		return fmt.Sprintf("%d %ss", n, name)
	}
	return "1 " + name
}
