package tasks

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/plugins"
)

// SetOOMScore decides how early the kernel kills the task when the machine runs out of memory. asked is the job's oom_score_adj,
// or 0. limit is the task's memory limit in bytes, or 0 if it has none.
func (p *Plan) SetOOMScore(asked int64, r *plugins.Resources, limit int64) {
	if asked == 0 && r != nil {
		asked = oomScore(r.MemoryMB<<20, limit, machineMemory())
	}
	if asked != 0 {
		p.Shim.OOMScoreAdj = new(int(asked))
	}
}

// ResetOOMScore gives the processes of a running task the score for its new reservation and limit, both in bytes.
func ResetOOMScore(s *cgroup.Scope, reserved, limit int64) {
	score := strconv.FormatInt(oomScore(reserved, limit, machineMemory()), 10)
	for _, pid := range s.PIDs() {
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte(score), 0o644) // the process may have ended
	}
}

func machineMemory() int64 {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine) // 0 then stands for unknown
	return int64(machine.Totalram) * int64(machine.Unit)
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

func killsIn(s *cgroup.Scope) kills {
	k := kills{count: s.OOMKills()}
	if k.count > 0 {
		k.byNode, k.peak = s.MemoryShortage()
	}
	return k
}

func (t *Task) kills() kills {
	k := killsIn(t.Scope)
	if r := t.Config.Resources; r != nil {
		k.reservedMB = r.MemoryMB
	}
	return k
}

// OutlivedKills describes the processes that a running task has lost for lack of memory.
func OutlivedKills(s *cgroup.Scope) string { return killsIn(s).outlived(s.MemoryLimit() >> 20) }

// outlived is the text for kills that have not ended the task.
func (k kills) outlived(limitMB int64) string {
	text := fmt.Sprintf("out of memory: the kernel killed %d of the task's processes", k.count)
	switch {
	case k.byNode:
		return fmt.Sprintf("%s%s; it lost %d of its processes", errtext.NodeRanShort, k.peakText(), k.count)
	case limitMB > 0:
		text += fmt.Sprintf(" at its memory limit of %d MB", limitMB)
	}
	return text + k.peakText()
}

func (k kills) peakText() string {
	if k.peak <= 0 {
		return ""
	}
	return fmt.Sprintf("; the task's peak was %d MB", k.peak>>20)
}

// shortage is the text for a task that was killed because its node ran short.
func (k kills) shortage() string {
	text := string(errtext.NodeRanShort) + k.peakText()
	if k.peak > 0 && k.reservedMB > 0 {
		text += fmt.Sprintf(", and it has reserved %d MB", k.reservedMB)
	}
	return text
}
