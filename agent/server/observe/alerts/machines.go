package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/standing"
)

const (
	downAfter = time.Minute
	// lostAfter is for a whole machine. With the time that it takes to notice the loss, the alert comes within 30 s.
	lostAfter = 15 * time.Second
	// plannedAfter replaces lostAfter for a machine whose agent was stopped on purpose, so that a reboot raises no alert.
	plannedAfter = 15 * time.Minute
	// diskAfter is how long a disk problem must last before an alert fires. It is short, because a disk that fills up may soon
	// keep the leader from writing the alert.
	diskAfter = 10 * time.Second
	// clockAfter is longer than the interval at which the servers' clocks are compared.
	clockAfter = 15 * time.Second
	// removedHold is how long an alert keeps firing after its server has been removed from the cluster.
	removedHold = 15 * time.Minute
	// A certificate counts as expiring once it is in the last quarter of its lifetime and has at most expiryNotice left.
	expiryNotice = 14 * 24 * time.Hour
	expiryShare  = 4
	expiryAfter  = time.Minute
	// renewalAfter delays the alert past the first four renewal attempts. That is safe, because renewal begins weeks before expiry.
	renewalAfter = 15 * time.Minute
	// stuckAfter is long enough for a log receiver to restart without raising an alert.
	stuckAfter = 5 * time.Minute
)

// Server is the leader's view of a server.
type Server struct {
	ID, Name string
	Down     bool
	// Disk describes a problem with its disk.
	Disk string
	// ClockAhead is how far its machine's clock is ahead of the cluster's time, or 0 if they agree.
	ClockAhead time.Duration
}

// machine checks the alert rules for a node, a server, or a machine that is both.
func (p *pass) machine(id string, firing []*alert.Alert) report {
	node := p.snap.Node(id)
	server, serves := p.servers[id]
	if row := p.snap.Joined(id); row != nil && row.Revoked && node == nil {
		return report{gone: "it was removed from the cluster"}
	}
	var rep report
	if serves {
		rep.about = alert.Alert{Subject: "server " + server.Name, ServerID: id}
	}
	if node != nil {
		rep.about.NodeID = id
		rep.about.Subject = cmp.Or(rep.about.Subject, "node "+node.Name)
	}
	lost := isLost(node) || node != nil && node.CheckVersion() != nil // nobody knows whether the tasks of a node that is too old still run
	retired := node != nil && node.SchedulingEligibility == model.NodeIneligible
	after := patienceFor(node)
	hold := func(kind string) { rep.findings = append(rep.findings, finding{kind: kind, holdsOnly: true}) }
	switch a := firingOf(firing, alert.ServerDown); {
	case server.Down:
		rep.findings = append(rep.findings, finding{
			kind: alert.ServerDown, severity: alert.Critical, after: after, holdsOnly: firingOf(firing, alert.NodeDown) != nil,
			cause: "it does not answer the other servers" + lostHint(id), next: "steppe operator autopilot health",
		})
		hold(alert.NodeDown)
	case a != nil && (lost || !serves && p.within(a.StartedAt, removedHold)):
		hold(alert.ServerDown)
	case lost:
		rep.findings = append(rep.findings, finding{
			kind: alert.NodeDown, severity: alert.Critical, after: after, holdsOnly: retired,
			cause: fmt.Sprintf("it is %s: %s", node.Status, cmp.Or(node.StatusDescription, "its agent does not answer")) + lostHint(id),
			next:  nodeStatus(node),
		})
	case node == nil && !serves:
		rep.gone = "it was removed from the cluster"
	}
	if lost || server.Down {
		hold(alert.DiskFull) // the disk's state is unknown, so keep any existing alert
	} else {
		rep.findings = append(rep.findings, p.fullDisk(id, server, node)...)
	}
	rep.findings = append(rep.findings, p.tunnels(node)...)
	rep.findings = append(rep.findings, shippedLogs(node)...)
	if node != nil && node.Attributes[routing.AttrClosed] != "" {
		rep.findings = append(rep.findings, finding{
			kind: alert.IngressClosed, severity: alert.Warning, after: downAfter, holdsOnly: lost,
			cause: node.Attributes[routing.AttrClosed], next: "steppe ingress status",
		})
	}
	if server.ClockAhead != 0 && !server.Down {
		rep.findings = append(rep.findings, wrongClock(server.ClockAhead))
	}
	return rep
}

// fullDisk finds a problem with the disks of a machine, whose node may be nil.
func (p *pass) fullDisk(id string, server Server, n *model.Node) []finding {
	var problem, growth string
	if n != nil {
		problem, growth = n.DiskProblem(), n.Attributes[alert.AttrVolumeGrowth]
	}
	f := finding{kind: alert.DiskFull, severity: alert.Warning, after: diskAfter}
	switch {
	case server.Disk != "":
		f.severity, f.cause, f.next = alert.Critical, "the disk of its data directory: "+server.Disk, "steppe operator autopilot health"
	case problem != "" || growth != "":
		f.cause, f.next = cmp.Or(problem, "the disk of its volumes is running full"), nodeStatus(n)
	default:
		return nil
	}
	f.cause += p.trashOn(id)
	if growth != "" {
		f.cause += ". " + growth
	}
	return []finding{f}
}

// lostHint ends the cause of a dead machine's alert. It has the machine's ID, because names need not be unique.
func lostHint(id string) string {
	return ". If it is gone for good, this brings its data back: steppe node lost " + hint.Word(id[:min(len(id), shortID)])
}

// isLost reports whether the servers have given up on a node, which may be nil.
func isLost(n *model.Node) bool {
	return n != nil && (n.Status == model.NodeStatusDown || n.Status == model.NodeStatusDisconnected)
}

// patienceFor returns how long a machine may be down before an alert is raised. The node may be nil.
func patienceFor(n *model.Node) time.Duration {
	if n != nil && (n.SchedulingEligibility == model.NodeIneligible || n.Attributes[model.AttrRestartGrace] != "") {
		return plannedAfter
	}
	return lostAfter
}

// shippedLogs finds problems with a node's log shipping. The node may be nil.
func shippedLogs(n *model.Node) (found []finding) {
	if n == nil {
		return nil
	}
	f := finding{severity: alert.Warning, holdsOnly: isLost(n), cause: n.Attributes[model.AttrLogsProblem], next: nodeStatus(n)}
	if n.Attributes[alert.AttrLogsLost] != "" {
		f.kind = alert.LogsLost
		found = append(found, f)
	}
	if n.Attributes[alert.AttrLogsStuck] != "" {
		f.kind = alert.LogsStuck
		f.after = stuckAfter
		found = append(found, f)
	}
	return found
}

func wrongClock(ahead time.Duration) finding {
	side := "ahead of"
	if ahead < 0 {
		side = "behind"
	}
	return finding{
		kind: alert.ClockWrong, severity: alert.Critical, after: clockAfter, next: "steppe operator clock status",
		cause: fmt.Sprintf("its clock is %s %s the cluster's time", standing.Age(ahead.Abs().Round(time.Minute)), side),
	}
}

// tunnels finds the ready nodes that a node, which may be nil, cannot reach. If both ends of a tunnel report a failure, the
// node with more failures gets the alert, because the blocked port is probably on that node.
func (p *pass) tunnels(n *model.Node) []finding {
	if n == nil || n.Status != model.NodeStatusReady {
		return nil
	}
	own := mesh.Unreached(n)
	var names []string
	for _, id := range own {
		other := p.snap.Node(id)
		theirs := mesh.Unreached(other)
		yields := slices.Contains(theirs, n.ID) && cmp.Or(len(theirs)-len(own), strings.Compare(n.ID, id)) > 0
		if other != nil && other.Status == model.NodeStatusReady && !yields {
			names = append(names, other.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	cause := "its instances do not reach those on " + strings.Join(names, ", ") + " through the tunnel"
	if problem := n.Attributes[mesh.AttrProblem]; problem != "" {
		cause += ": " + problem
	}
	return []finding{{kind: alert.TunnelDown, severity: alert.Critical, after: downAfter, cause: cause, next: "steppe network status"}}
}

// nodeStatus returns the CLI command that shows a node's status. It uses the node's ID, because names need not be unique.
func nodeStatus(n *model.Node) string {
	return "steppe node status " + hint.Word(n.ID[:min(len(n.ID), shortID)])
}

// certificate applies the rules for the certificate of a route's host. Certificates from the ingress's own CA are renewed automatically.
func (p *pass) certificate(host string) report {
	c := p.snap.Certificate(host)
	if c == nil || c.UnusedSince != 0 {
		return report{gone: "the host has no routes any more"}
	}
	rep := report{about: alert.Alert{Subject: "host " + host, Namespace: c.Namespace}}
	for e := range p.snap.RoutesOfHost(host) {
		rep.about.Namespace, rep.about.JobID = e.Namespace, e.JobID
		break
	}
	f := finding{kind: alert.CertificateEnds, severity: alert.Warning, after: expiryAfter,
		next: command("route status", cmp.Or(rep.about.Namespace, model.DefaultNamespace), host)}
	notice := c.NotAfter - min(int64(expiryNotice), (c.NotAfter-c.NotBefore)/expiryShare)
	switch {
	case c.Lapsed != 0:
		f.severity = alert.Critical
		f.cause = "it has had no certificate that browsers trust since " + minute(c.Lapsed)
	case !c.Trusted() && c.Problem != "":
		f.kind = alert.NoCertificate
		f.cause = "it has no certificate that browsers trust"
	case !c.Trusted():
		return rep
	case p.now.UnixNano() < notice && c.Problem != "":
		f.kind = alert.RenewalFailed
		f.after = renewalAfter
		f.cause = "its certificate is valid until " + minute(c.NotAfter) + ", and is not being renewed"
	case p.now.UnixNano() < notice:
		rep.again = time.Duration(notice - p.now.UnixNano())
		return rep
	default:
		f.cause = "its certificate expires on " + minute(c.NotAfter)
	}
	if c.Problem != "" {
		f.cause += ": " + c.Problem
	} else if c.Source == routing.SourceVariable {
		f.cause += ": write a new one to its variable"
	}
	rep.findings = append(rep.findings, f)
	if f.kind == alert.CertificateEnds && c.Problem != "" { // keep the renewal alert firing, or it would look resolved
		rep.findings = append(rep.findings, finding{kind: alert.RenewalFailed, holdsOnly: true})
	}
	return rep
}
