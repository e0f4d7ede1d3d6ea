package tasks

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/plugins"
)

// SetOOMScore decides how early the kernel kills the task when the machine runs out of memory. asked is the job's oom_score_adj,
// or 0. limit is the task's memory limit in bytes, or 0 if it has none.
func (p *Plan) SetOOMScore(asked int64, r *plugins.Resources, limit int64) {
	var machine unix.Sysinfo_t
	if asked == 0 && r != nil && unix.Sysinfo(&machine) == nil {
		asked = oomScore(r.MemoryMB<<20, limit, int64(machine.Totalram)*int64(machine.Unit))
	}
	if asked != 0 {
		p.Shim.OOMScoreAdj = new(int(asked))
	}
}

// oomScore returns the adjustment of a task's OOM score. The kernel adds as many thousandths of the machine's memory to what a
// process uses. So tasks that can exceed their reservation rank by how far they do, and above all that cannot. No score is
// lowered, which would need CAP_SYS_RESOURCE.
func oomScore(reserved, limit, machine int64) int64 {
	if limit > 0 && limit <= reserved || machine <= 0 {
		return 0
	}
	return min(max(1000-1000*reserved/machine, 1), 999)
}

// kills describes the kernel's kills for lack of memory in a task.
type kills struct {
	count int64
	// byNode is set if the node ran short, and not the task. peak is in bytes, and not positive if it is unknown.
	byNode           bool
	peak, reservedMB int64
}

func (t *Task) kills() kills {
	k := kills{count: t.Scope.OOMKills()}
	if k.count > 0 {
		k.byNode, k.peak = t.Scope.MemoryShortage()
	}
	if r := t.Config.Resources; r != nil {
		k.reservedMB = r.MemoryMB
	}
	return k
}

// shortage is the text for a task that was killed because its node ran short.
func (k kills) shortage() string {
	text := string(errtext.NodeRanShort)
	if k.peak > 0 {
		text += fmt.Sprintf("; the task's peak was %d MB", k.peak>>20)
	}
	if k.peak > 0 && k.reservedMB > 0 {
		text += fmt.Sprintf(", and it has reserved %d MB", k.reservedMB)
	}
	return text
}
