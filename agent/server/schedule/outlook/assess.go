package outlook

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
)

const addServers = "run three servers: steppe join-token create -role server"

// assessment collects the risks of one scenario.
type assessment struct {
	*cluster
	// option names the lost machines for steppe whatif, or is "" if that command is the one that asks.
	lost       []string
	isLost     nodeSet
	option     string
	trial      *trial
	leaderless bool

	risks []loss.Risk
	said  map[string]bool
	// judged has the groups for which their volumes have decided. down has all that are down, in the order in which that was found.
	judged map[model.GroupKey]bool
	down   []links.End
	harm   map[model.GroupKey]loss.Harm
	// doubtful has those that are down only if others get their room.
	doubtful []links.End
}

// assess is the one forecast. A group with instances on the machines counts as down unless it is shown to keep or regain enough of
// them, and so does everything that needs it.
func (c *cluster) assess(lost []string, option string, t *trial) []loss.Risk {
	m := &assessment{cluster: c, lost: lost, isLost: setOf(lost), option: option, trial: t, leaderless: losesLeader(c.voters, setOf(lost))}
	m.assessCluster()
	m.assessData()
	for _, g := range t.groups {
		job := c.snap.Job(g.Namespace, g.Job)
		if spec := job.Group(g.Group); spec != nil && verdict.Wanted(job, spec) > 0 {
			m.assessGroup(links.End{Job: job, Group: spec}, g)
			if g.sticky {
				m.add(job.Namespace, m.appsOf(job), loss.Risk{Harm: loss.Total, Cure: "keep them in a volume"}, "loses the files in its sticky disk")
			}
		}
	}
	m.assessUsers(0, false)
	certain := len(m.down)
	for _, end := range m.doubtful {
		m.markDown(end, loss.NoRoom)
	}
	m.assessUsers(certain, true)
	return m.risks
}

// losesLeader reports whether the loss of some machines takes the majority of the servers.
func losesLeader(voters []Server, lost nodeSet) bool {
	left := seq.Select(voters, func(s Server) bool { return !s.Down && !lost[s.ID] })
	return len(left) <= len(voters)/2 && slices.ContainsFunc(voters, func(s Server) bool { return lost[s.ID] })
}

// appsOf returns the apps that suffer with a job: its own, or those that use it as their database.
func (c *cluster) appsOf(job *model.Job) []string {
	if users := c.snap.UsersOf(job.Namespace, job.ID); len(users) > 0 {
		return users
	}
	return []string{apps.NameOf(job)}
}

func (m *assessment) assessCluster() {
	hasOthers := m.snap.Count(state.TableNodes) > 1
	lostDoors := len(seq.Select(m.lost, func(id string) bool { return isUp(m.snap.Node(id)) && routing.HasIngress(m.snap.Node(id)) }))
	if m.leaderless {
		m.risks = append(m.risks, loss.Risk{
			Harm: loss.NoLeader, Down: true, Cure: addServers,
			Text: "the cluster has no leader until you act, and replaces nothing",
		})
		m.assessFences()
		isMovedByLeader := m.snap.IngressSettings().Floating() != "" || m.snap.Count(state.TableZones) > 0
		if lostDoors > 0 && m.doors > lostDoors && isMovedByLeader {
			text := "sites are down where the floating address or a DNS record leads to it, because only a leader moves those"
			m.risks = append(m.risks, loss.Risk{Harm: loss.NoLeader, Down: true, Text: text})
		}
	}
	if c := m.snap.BackupConfig(); c != nil && m.isLost[c.Destination.MachineID] && hasOthers {
		m.risks = append(m.risks, loss.Risk{Harm: loss.NoBackups, Text: "all backups are lost", Cure: "keep them in a bucket: steppe backup init -help"})
	}
	if m.doors > 0 && m.doors == lostDoors && hasOthers {
		m.risks = append(m.risks, loss.Risk{Harm: loss.NoIngress, Down: true, Text: "no node serves the routes", Cure: "turn the ingress on at another node"})
	}
}

// assessFences finds the groups whose instances on the other machines all stop by themselves when no leader answers.
func (m *assessment) assessFences() {
	for job := range m.snap.Jobs(state.Range{}) {
		for _, g := range seq.Select(job.TaskGroups, func(g *model.TaskGroup) bool { return g.StopAfter() > 0 }) {
			others := slices.Collect(seq.Filter(m.snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool {
				return a.TaskGroup == g.Name && isLive(a) && !m.isLost[a.NodeID]
			}))
			if len(others) > 0 && !slices.ContainsFunc(others, func(a *model.Allocation) bool { return claims.NeedsNoFence(a, g) }) {
				r := loss.Risk{Harm: loss.NoLeader, Down: true}
				m.add(job.Namespace, m.appsOf(job), r, "is down until you act, because its stop_on_client_after stops it without a leader")
				m.markDown(links.End{Job: job, Group: g}, r.Harm)
			}
		}
	}
}

// assessGroup finds why a group's instances would not be replaced.
func (m *assessment) assessGroup(end links.End, g group) {
	job, enough := end.Job, end.Group.Enough()
	handsOver := len(m.lost) == 0 && apps.Replicated(job) && m.snap.Pair(job.Namespace, job.ID).CanTakeOver()
	r := loss.Risk{Down: g.others < enough}
	var why string
	switch {
	case m.judged[g.GroupKey] || handsOver, (m.leaderless || job.OnEveryNode()) && !r.Down:
		return
	case m.leaderless:
		r.Harm, why = loss.NoLeader, "no leader replaces its instances"
	case g.attached != "":
		r.Harm, why = loss.Attached, "the CSI volume "+g.attached+" stays attached"
		r.Cure = "give its group a disconnect block with stop_on_client_after"
	case g.image != "":
		r.Harm, why = loss.NoImage, g.image
	case g.contested && r.Down:
		r.Harm, r.Perhaps, r.Cure, why = loss.NoRoom, true, m.cureForRoom(), "the other nodes may not have room for all instances, and others may get it first"
	case g.after >= min(g.before, verdict.Wanted(job, end.Group)):
		return
	case job.OnEveryNode():
		r.Harm, why = loss.NoRoom, "it runs on no other node"
	case g.hasVolumes:
		r.Harm, r.Down, why = loss.NoVolume, g.after < enough, "its volume stays on that machine"
	default:
		r.Harm, r.Down, why = loss.NoRoom, g.after < enough, "no other node has room for its instances in time"
		r.Cure = m.cureForRoom()
	}
	if !r.Down {
		m.add(job.Namespace, m.appsOf(job), r, fmt.Sprintf("runs with fewer instances of %s, because %s", g.Group, why))
		return
	}
	m.add(job.Namespace, m.appsOf(job), r, isDown(r)+", because "+why)
	if r.Perhaps {
		m.doubtful = append(m.doubtful, end)
	} else {
		m.markDown(end, r.Harm)
	}
}

func isDown(r loss.Risk) string {
	if r.Perhaps {
		return "may be down until you act"
	}
	return "is down until you act"
}

func (m *assessment) cureForRoom() string {
	if m.option == "" {
		return ""
	}
	return "see steppe whatif " + m.option
}

func (m *assessment) markDown(end links.End, harm loss.Harm) {
	if m.harm[end.Key()] == "" {
		m.down = append(m.down, end)
		seq.Put(&m.harm, end.Key(), harm)
	}
}

// assessUsers follows the links that lead to what is down, from a position in that list on.
func (m *assessment) assessUsers(from int, perhaps bool) {
	for i := from; i < len(m.down); i++ { // the list grows
		provider := m.down[i]
		for _, l := range links.To(m.snap, provider.Job) {
			serves := l.From.IsWanted() && !l.From.Job.RunsToCompletion()
			if !l.Needs() || !serves || !m.isCut(l.Link) {
				continue
			}
			r := loss.Risk{Harm: loss.NoProvider, Down: true, Perhaps: perhaps}
			if m.harm[provider.Key()] == loss.NoLeader { // readers leave these out where the cluster's own risk says it all
				r.Harm = loss.NoLeader
			}
			app := apps.NameOf(l.From.Job)
			isKnown := func(other loss.Risk) bool {
				return other.Down && other.Namespace == l.User.Namespace && other.App == app && (perhaps || !other.Perhaps)
			}
			if !slices.ContainsFunc(m.risks, isKnown) {
				m.add(l.User.Namespace, []string{app}, r, isDown(r)+", because it needs "+l.Text(l.From.Job))
			}
			m.markDown(l.From, r.Harm)
		}
	}
}

func (m *assessment) isCut(l links.Link) bool {
	providers := seq.Select(l.Providers(m.snap), links.End.IsWanted)
	fails := func(p links.End) bool { return m.harm[p.Key()] != "" }
	standsIn := func(p links.End) bool { return !fails(p) && instances(m.snap, p.Key(), nil) >= p.Group.Enough() }
	return slices.ContainsFunc(providers, fails) && (l.Service == "" || !slices.ContainsFunc(providers, standsIn))
}

// add records a risk for some apps. The predicate follows each one's name.
func (m *assessment) add(namespace string, names []string, r loss.Risk, predicate string) {
	for _, name := range names {
		r.Namespace, r.App, r.Text = namespace, name, name+" "+predicate
		if namespace != model.DefaultNamespace {
			r.Text = namespace + "/" + r.Text
		}
		if !verdict.IsDisposable(m.snap.Namespace(namespace)) && !m.said[r.Text] {
			m.risks = append(m.risks, r)
			seq.Put(&m.said, r.Text, true)
		}
	}
}
