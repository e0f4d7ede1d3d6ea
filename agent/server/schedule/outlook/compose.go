package outlook

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
)

const addServers = "run three servers: steppe join-token create -role server"

// cluster has what the answers for all machines share.
type cluster struct {
	snap    *state.Snapshot
	now     time.Time
	voters  []Server
	volumes map[string][]*model.HostVolume // by node
	// doors counts the nodes with an ingress, if there are routes.
	doors int
	// users has the apps of each database.
	users map[model.NamespacedID][]string
}

func compose(snap *state.Snapshot, trials map[string]*trial, voters []Server, now time.Time) *loss.Outlook {
	c, out := newCluster(snap, voters, now), &loss.Outlook{}
	add := func(id, name string, t *trial) {
		out.Count++
		m := &machine{cluster: c, Machine: loss.Machine{ID: id, Name: name}, trial: cmp.Or(t, &trial{})}
		m.assess()
		if len(m.Risks) > 0 {
			out.Machines = append(out.Machines, m.Machine)
		}
	}
	for n := range seq.Filter(snap.Nodes(state.Range{}), isUp) {
		add(n.ID, n.Name, trials[n.ID])
		if trials[n.ID] == nil {
			out.Unknown++
		}
	}
	for _, s := range voters {
		if !s.Down && !isUp(snap.Node(s.ID)) {
			add(s.ID, s.Name, nil)
		}
	}
	slices.SortStableFunc(out.Machines, func(a, b loss.Machine) int { return cmp.Compare(a.Name, b.Name) })
	if c.doors > 1 && snap.IngressSettings().Floating() == "" && snap.Count(state.TableZones) == 0 {
		out.Notes = append(out.Notes, "A host name that points to a lost machine stays down, unless your own load balancer leads around it. "+
			"Cure: steppe dns connect, or steppe ingress set -floating-address")
	}
	return out
}

func newCluster(snap *state.Snapshot, voters []Server, now time.Time) *cluster {
	c := &cluster{snap: snap, now: now, voters: voters, volumes: map[string][]*model.HostVolume{}, users: map[model.NamespacedID][]string{}}
	for v := range snap.Volumes(state.Range{}) {
		c.volumes[v.NodeID] = append(c.volumes[v.NodeID], v)
	}
	for n := range snap.Nodes(state.Range{}) {
		if isUp(n) && routing.HasIngress(n) && snap.HasRoutes() {
			c.doors++
		}
	}
	for job := range snap.JobsWith(state.DatabaseUser, "") {
		for _, database := range apps.DatabasesOf(job) {
			id := model.NamespacedID{Namespace: job.Namespace, ID: database}
			c.users[id] = append(c.users[id], apps.NameOf(job))
		}
	}
	return c
}

// appsOf returns the apps that suffer with a job: its own, or those that use it as their database.
func (c *cluster) appsOf(job *model.Job) []string {
	if users := c.users[model.NamespacedID{Namespace: job.Namespace, ID: job.ID}]; len(users) > 0 {
		return users
	}
	return []string{apps.NameOf(job)}
}

// machine collects the risks of one machine.
type machine struct {
	*cluster
	loss.Machine
	trial      *trial
	leaderless bool
}

func (m *machine) assess() {
	left := seq.Select(m.voters, func(s Server) bool { return !s.Down && s.ID != m.ID })
	m.leaderless = len(left) <= len(m.voters)/2 && slices.ContainsFunc(m.voters, func(s Server) bool { return s.ID == m.ID })
	if m.leaderless {
		m.Risks = append(m.Risks, loss.Risk{
			Harm: loss.NoLeader, Down: true, Cure: addServers,
			Text: "the cluster has no leader until you act, and replaces nothing",
		})
		m.assessFences()
		if routing.HasIngress(m.snap.Node(m.ID)) && m.doors > 1 && (m.snap.IngressSettings().Floating() != "" || m.snap.Count(state.TableZones) > 0) {
			text := "sites are down where the floating address or a DNS record leads to it, because only a leader moves those"
			m.Risks = append(m.Risks, loss.Risk{Harm: loss.NoLeader, Down: true, Text: text})
		}
	}
	if c := m.snap.BackupConfig(); c != nil && c.Destination.MachineID == m.ID && m.snap.Count(state.TableNodes) > 1 {
		m.Risks = append(m.Risks, loss.Risk{Harm: loss.NoBackups, Text: "all backups are lost", Cure: "keep them in a bucket: steppe backup init -help"})
	}
	if m.doors == 1 && routing.HasIngress(m.snap.Node(m.ID)) && m.snap.Count(state.TableNodes) > 1 {
		m.Risks = append(m.Risks, loss.Risk{Harm: loss.NoIngress, Down: true, Text: "no node serves the routes", Cure: "turn the ingress on at another node"})
	}
	m.assessData()
	for _, g := range m.trial.groups {
		if job := m.snap.Job(g.job.Namespace, g.job.ID); job != nil && !job.Stop {
			m.assessGroup(job, g)
			if g.sticky {
				m.add(job.Namespace, m.appsOf(job), loss.Risk{Harm: loss.Total, Cure: "keep them in a volume"}, "loses the files in its sticky disk")
			}
		}
	}
}

// assessFences finds the groups whose instances on the other machines all stop by themselves when no leader answers.
func (m *machine) assessFences() {
	for job := range m.snap.Jobs(state.Range{}) {
		for _, g := range seq.Select(job.TaskGroups, func(g *model.TaskGroup) bool { return g.StopAfter() > 0 }) {
			others := slices.Collect(seq.Filter(m.snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool {
				return a.TaskGroup == g.Name && isLive(a) && a.NodeID != m.ID
			}))
			if len(others) > 0 && !slices.ContainsFunc(others, func(a *model.Allocation) bool { return claims.NeedsNoFence(a, g) }) {
				r := loss.Risk{Harm: loss.NoLeader, Down: true}
				m.add(job.Namespace, m.appsOf(job), r, "is down until you act, because its stop_on_client_after stops it without a leader")
			}
		}
	}
}

// assessGroup finds why a group's instances would not be replaced. assessData speaks for those that a volume holds back.
func (m *machine) assessGroup(job *model.Job, g group) {
	r := loss.Risk{Down: g.others == 0}
	var why string
	switch {
	case g.hasVolumes:
		return
	case m.leaderless && g.others > 0:
		return
	case m.leaderless:
		r.Harm, why = loss.NoLeader, "no leader replaces its instances"
	case g.attached != "":
		r.Harm, why = loss.Attached, "the CSI volume "+g.attached+" stays attached"
		r.Cure = "give its group a disconnect block with stop_on_client_after"
	case g.image != "":
		r.Harm, why = loss.NoImage, g.image
	case g.after < g.before:
		r.Harm, r.Down, why = loss.NoRoom, g.after == 0, "no other node takes its instances in time"
		r.Cure = "see steppe whatif -lose " + hint.Word(m.Name)
	default:
		return
	}
	if !r.Down {
		why = fmt.Sprintf("runs with fewer instances of %s, because %s", g.name, why)
	} else {
		why = "is down until you act, because " + why
	}
	m.add(job.Namespace, m.appsOf(job), r, why)
}

// add records a risk for some apps. The predicate follows each one's name.
func (m *machine) add(namespace string, names []string, r loss.Risk, predicate string) {
	for _, name := range names {
		r.Namespace, r.App, r.Text = namespace, name, name+" "+predicate
		if namespace != model.DefaultNamespace {
			r.Text = namespace + "/" + r.Text
		}
		isCopy := verdict.IsDisposable(m.snap.Namespace(namespace))
		if !isCopy && !slices.ContainsFunc(m.Risks, func(other loss.Risk) bool { return other.Text == r.Text }) {
			m.Risks = append(m.Risks, r)
		}
	}
}
