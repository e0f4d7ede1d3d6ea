package alerts

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/operation"
)

// overtime lets a reboot finish that has begun at the end of the window.
const overtime = 30 * time.Minute

// reboots reports the machines that a window has passed over.
func (p *pass) reboots() report {
	w := p.snap.RebootWindow()
	if w == nil || len(w.Due) == 0 {
		return report{gone: "no reboot is due"}
	}
	rep := report{about: alert.Alert{Subject: "the window for reboots"}, again: time.Minute}
	missed := seq.Select(w.Due, func(m operation.DueMachine) bool { return w.Missed(m, p.now.Add(-overtime)) })
	if len(missed) > 0 {
		names := strings.Join(seq.Abridge(seq.Map(missed, func(m operation.DueMachine) string { return m.Name }), 5), ", ")
		cause := fmt.Sprintf("it has ended, and a reboot is still due on %s: %s", names, cmp.Or(missed[0].Obstacle, "it was too short"))
		rep.findings = []finding{{kind: alert.RebootDue, severity: alert.Warning, cause: cause, next: "steppe node reboot-window"}}
	}
	return rep
}
