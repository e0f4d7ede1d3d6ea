package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// A standby counts as lagging once its age exceeds both behindAfter and behindIntervals times its copy interval.
const (
	behindIntervals = 3
	behindAfter     = 5 * time.Minute
)

// promotedFor is how long the alert about a standby's automatic promotion keeps firing.
const promotedFor = time.Hour

// standby checks the alert rules for a volume's standby copy on another node.
func (p *pass) standby(volumeID string) report {
	v, row := p.snap.Volume(volumeID), p.snap.VolumeCopies(volumeID)
	if v == nil || row.Standby == nil {
		return report{gone: "the volume has no standby any more"}
	}
	rep := p.standbyAge(v, row.Standby)
	m := row.Move
	if m == nil || !m.Automatic {
		return rep
	}
	if left := promotedFor - p.now.Sub(time.Unix(0, m.EndedAt)); left > 0 {
		cause := fmt.Sprintf("node %s was lost, and its standby on node %s has taken over; what was written after %s is lost",
			m.FromNodeName, m.NodeName, time.Unix(0, m.AsOf).UTC().Format("2006-01-02 15:04:05 UTC"))
		rep.findings = append(rep.findings,
			finding{kind: alert.StandbyPromoted, severity: alert.Warning, cause: cause, next: command("volume status", v.Namespace, v.Name)})
		rep.again = min(cmp.Or(rep.again, left), left)
	}
	return rep
}

// standbyAge reports a problem if a volume's standby copy has not been updated for too long.
func (p *pass) standbyAge(v *model.HostVolume, s *model.VolumeStandby) report {
	rep := report{about: alert.Alert{Subject: "volume " + v.Name, Namespace: v.Namespace}}
	limit := max(behindIntervals*cmp.Or(v.Policy.StandbyEvery(), model.DefaultStandbyInterval), behindAfter)
	age := p.now.Sub(time.Unix(0, cmp.Or(s.At, s.Since)))
	cause := "its standby has no whole copy: " + s.Problem
	switch {
	case age < limit:
		rep.again = limit - age
		return rep
	case s.Problem == "" && (s.At == 0 || v.Policy.StandbyEvery() == 0):
		return rep // a first copy may be slow; a volume with no interval uses another volume's
	case s.At != 0:
		cause = fmt.Sprintf("its standby on node %s is of %s: %s",
			s.NodeName, minute(s.At), cmp.Or(s.Problem, "the renewal is still under way"))
	}
	rep.findings = []finding{{kind: alert.StandbyBehind, severity: alert.Warning, cause: cause, next: command("volume status", v.Namespace, v.Name)}}
	return rep
}

// withStandby returns those volumes of a node that have a standby copy on another node which could take over.
func (p *pass) withStandby(nodeID string) []*model.HostVolume {
	if p.standbys == nil {
		p.standbys = map[string][]*model.HostVolume{}
		for row := range p.snap.AllVolumeCopies() {
			if v, s := p.snap.Volume(row.VolumeID), row.Standby; v != nil && s != nil && s.At != 0 && !isLost(p.snap.Node(s.NodeID)) {
				p.standbys[v.NodeID] = append(p.standbys[v.NodeID], v)
			}
		}
	}
	return p.standbys[nodeID]
}

// noteStranded looks among an allocation's volumes for one whose node is lost, and that has a standby copy on another node.
func (l *jobLook) noteStranded(a *model.Allocation) {
	if len(a.Volumes) == 0 || !isLost(l.snap.Node(a.NodeID)) {
		return
	}
	for _, v := range l.withStandby(a.NodeID) {
		if slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool { return c.ID == v.ID }) {
			l.stranded = v
		}
	}
}

// mentionStandby mentions the standby of a volume on a lost node in the findings that promoting the standby would resolve.
func (l *jobLook) mentionStandby() {
	v := l.stranded
	if v == nil {
		return
	}
	hint := fmt.Sprintf(". Volume %s has a standby on node %s", v.Name, l.snap.VolumeCopies(v.ID).Standby.NodeName)
	hint = alert.Line(hint, alert.MaxText/2)
	for _, kind := range []string{alert.Unplaced, alert.InstanceDown, alert.NoInstances} {
		if f := l.find(kind); f != nil {
			f.cause = alert.Line(strings.TrimRight(f.cause, ". "), alert.MaxText-len(hint)) + hint
			f.next = command("volume promote -dry-run", v.Namespace, v.Name)
		}
	}
}
