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
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/verdict"
)

const spreadMembers = "keep three or more healthy members on different machines, with distinct_hosts"

func (m *assessment) assessData() {
	seen := map[string]bool{}
	for _, v := range slices.Concat(seq.Map(m.lost, func(id string) []*model.HostVolume { return m.volumes[id] })...) {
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

func (m *assessment) assessSet(set *copies.Set) {
	v := set.Volumes[0]
	pair := m.snap.PairOn(v)
	var names []string
	for _, u := range set.Users {
		names = append(names, m.appsOf(u.Job)...)
		seq.Put(&m.judged, links.End{Job: u.Job, Group: u.Group}.Key(), true)
	}
	if set.IsOfMembers() && m.assessMembers(links.End{Job: set.Users[0].Job, Group: set.Users[0].Group}) {
		return
	}
	if len(names) == 0 {
		names = []string{"volume " + v.Name}
	}
	best := verdict.Best(m.snap, set.Volumes, m.outlives)
	takesOver := best.Current && pair.CanTakeOver()
	switch {
	case pair.IsSpare(v.ID) && !(m.leaderless && pair.Mode != replica.Alone):
		return
	case takesOver && !m.leaderless:
		if best.Asynchronous {
			r := loss.Risk{Harm: loss.Recent, Volumes: set.Names(), CopiedAt: best.At, Cure: "set synchronous_commit to on"}
			m.add(v.Namespace, names, r, "loses its newest commits to "+pair.Name+", which do not wait for the replica")
		}
		return
	case takesOver || pair.IsSpare(v.ID):
		m.add(v.Namespace, names, loss.Risk{Harm: loss.NoLeader, Down: true}, "is down until you act, because the database "+pair.Name+" needs a leader")
		for _, u := range set.Users {
			m.markDown(links.End{Job: u.Job, Group: u.Group}, loss.NoLeader)
		}
		return
	}
	stopped := m.stoppedUsers(set)
	for _, u := range stopped {
		m.markDown(links.End{Job: u.Job, Group: u.Group}, loss.NoVolume)
	}
	r := loss.Risk{Harm: loss.Recent, Down: len(stopped) > 0, Volumes: set.Names(), CopiedAt: best.At, Cure: m.cureFor(set, pair)}
	what := strings.Join(seq.Abridge(r.Volumes, 3), ", ")
	text := "loses up to " + roughly(max(m.now.Sub(time.Unix(0, best.At)), best.Lag)) + " of writes to " + what
	if !best.Exists() {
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
func (m *assessment) promotes(set *copies.Set) bool {
	v := set.Volumes[0]
	automatic := v.Policy != nil && v.Policy.AutoPromote && set.Unfenced() == nil
	return automatic && m.keeps(verdict.Standby(m.snap, v)) && !m.leaderless && m.trial.homeless[v.ID] == ""
}

// stoppedUsers returns the groups of a set that are left without enough instances, and get none by themselves.
func (m *assessment) stoppedUsers(set *copies.Set) []copies.User {
	if m.promotes(set) {
		return nil
	}
	return seq.Select(set.Users, func(u copies.User) bool {
		others := instances(m.snap, links.End{Job: u.Job, Group: u.Group}.Key(), m.isLost)
		return !u.Job.Stop && (others < u.Group.Enough() || apps.Replicated(u.Job))
	})
}

// assessMembers judges a group that replicates itself. It reports whether some member is left, so that the data is not gone.
func (m *assessment) assessMembers(end links.End) bool {
	left := instances(m.snap, end.Key(), m.isLost)
	if left > 0 && left < end.Group.Enough() {
		r := loss.Risk{Harm: loss.NoMajority, Down: true, Cure: spreadMembers}
		text := fmt.Sprintf("is down until you act, and may lose writes, because only %d of its %d members are left", left, end.Group.Count)
		m.add(end.Job.Namespace, m.appsOf(end.Job), r, text)
		m.markDown(end, r.Harm)
	}
	return left > 0
}

// keeps reports whether a copy exists, and outlives the machine.
func (m *assessment) keeps(c verdict.Copy) bool { return c.Exists() && m.outlives(c.MachineID) }

// outlives reports whether another machine is up. An empty ID stands for a bucket.
func (m *assessment) outlives(id string) bool {
	serves := slices.ContainsFunc(m.voters, func(s Server) bool { return s.ID == id && !s.Down })
	return id == "" || !m.isLost[id] && (serves || isUp(m.snap.Node(id)))
}

func (m *assessment) cureFor(set *copies.Set, pair *replica.Pair) string {
	v, config := set.Volumes[0], cmp.Or(m.snap.BackupConfig(), &backup.Config{})
	switch job, owner := m.snap.DatabaseOn(v), m.snap.PolicyOwner(v); {
	case m.snap.Count(state.TableNodes) == 1 && m.keeps(verdict.Backup(m.snap, v)):
		return "add machines: steppe join-token create"
	case m.snap.Count(state.TableNodes) == 1 && m.isLost[config.Destination.MachineID]:
		return "keep the backups on another machine, or in a bucket: steppe backup init -help"
	case m.snap.Count(state.TableNodes) == 1 && m.snap.BackupConfig() == nil:
		return "steppe backup init"
	case m.snap.Count(state.TableNodes) == 1, set.Obstacle != "" && pair == nil:
		return "see steppe backup status"
	case set.IsOfMembers():
		return spreadMembers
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
