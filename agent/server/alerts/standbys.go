package alerts

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// A standby is behind once it is older than behindIntervals of its intervals, and than behindAfter.
const (
	behindIntervals = 3
	behindAfter     = 5 * time.Minute
)

// standby applies the rule for the standby of a volume.
func (p *pass) standby(volumeID string) report {
	v, s := p.snap.Volume(volumeID), p.snap.VolumeCopies(volumeID).Standby
	if v == nil || s == nil {
		return report{gone: "the volume has no standby any more"}
	}
	rep := report{about: alert.Alert{Subject: "volume " + v.Name, Namespace: v.Namespace}}
	limit := max(behindIntervals*cmp.Or(v.Policy.StandbyEvery(), model.DefaultStandbyInterval), behindAfter)
	age := p.now.Sub(time.Unix(0, cmp.Or(s.At, s.Since)))
	cause := "its standby has no whole copy: " + s.Problem
	switch {
	case age < limit:
		rep.again = limit - age
		return rep
	case s.Problem == "" && (s.At == 0 || v.Policy.StandbyEvery() == 0):
		return rep // a first copy takes its time, and a volume without settings follows the interval of another
	case s.At != 0:
		cause = fmt.Sprintf("its standby on node %s is of %s: %s", s.NodeName, time.Unix(0, s.At).UTC().Format("2006-01-02 15:04 UTC"), cmp.Or(s.Problem, "the renewal is still under way"))
	}
	rep.findings = []finding{{kind: alert.StandbyBehind, severity: alert.Warning, cause: cause, next: command("volume status", v.Namespace, v.Name)}}
	return rep
}
