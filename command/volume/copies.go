package volume

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// findHost is like find, for commands that only host volumes have.
func findHost(ctx context.Context, o *base.IO, text string) (*model.HostVolume, error) {
	found, err := find(ctx, o, "", text, false)
	if err != nil {
		return nil, err
	}
	if len(found.host) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "%s is a CSI or NFS volume, which belongs to no node: its storage system keeps its copies",
			base.Clean(found.csi[0].ID))
	}
	return found.host[0], nil
}

// commandFor returns the command line that runs a steppe volume subcommand on the given volume.
func commandFor(name string, v *model.HostVolume) string {
	volume := v.Name
	if strings.Contains(volume, "[") {
		volume = "'" + volume + "'"
	}
	return "steppe volume " + name + " " + base.InNamespace(v.Namespace, volume)
}

func ago(unixNano int64) string {
	return base.Age(max(time.Since(time.Unix(0, unixNano)), time.Second)) + " ago"
}

// hostState returns the word for a host volume's state.
func hostState(v *model.HostVolume) string {
	switch {
	case v.Closed == model.VolumeRestoring:
		return v.Closed
	case v.Move.Active():
		return model.VolumeMoving
	}
	return v.State
}

// backupCell is the age of a volume's last good backup, for a table.
func backupCell(v *model.HostVolume) string {
	switch {
	case v.LastBackup != 0 && v.BackupProblem != "":
		return ago(v.LastBackup) + ", failing"
	case v.LastBackup != 0:
		return ago(v.LastBackup)
	case !v.BackedUp():
		return "off"
	case v.BackupProblem != "":
		return "failing"
	}
	return "none"
}

// standbyCell returns the table cell for a volume's standby copy: its age, and the node that has it.
func standbyCell(v *model.HostVolume) string {
	switch s := v.Standby; {
	case s == nil:
		return "-"
	case s.At != 0 && s.Problem != "":
		return ago(s.At) + " on " + s.NodeName + ", failing"
	case s.At != 0:
		return ago(s.At) + " on " + s.NodeName
	case s.Problem != "":
		return "failing"
	}
	return "copying"
}

// copyFields describes a volume's size and copies, as pairs of name and value.
func copyFields(v *model.HostVolume) []string {
	size := "not limited"
	if v.SizeMB > 0 {
		size = base.Bytes(int64(v.SizeMB) << 20)
	}
	out := []string{"Size", size, "Last Backup", withProblem(backupCell(v), v.BackupProblem)}
	if v.Problem != "" {
		out = append(out, "Problem", base.Clean(v.Problem))
	}
	if v.Policy != nil && len(v.Policy.BeforeBackup) > 0 {
		out = append(out, "Before Backup", strings.Join(v.Policy.BeforeBackup, " "))
	}
	if v.SizeMB == 0 {
		out = append(out, "Max Pause", v.Policy.Pause().String())
	}
	if v.Standby == nil {
		out = append(out, "Standby", "none")
	} else {
		out = append(out, "Standby", withProblem(standbyCell(v), v.Standby.Problem), "Standby Renewal", renewalText(v.Policy))
		if paused := v.Standby.Paused; paused > 0 {
			out = append(out, "Standby Pause", paused.Round(time.Millisecond).String())
		}
	}
	if v.Move != nil {
		out = append(out, "Move", MoveText(v.Move))
	}
	if m := v.Move; m != nil && m.Phase == model.MoveDone && m.AsOf != 0 {
		out = append(out, "Earlier Data", fmt.Sprintf("%s keeps what it had for 30 days, in %s/set-aside of its host_volumes_dir", m.FromNodeName, v.ID))
	}
	return out
}

func withProblem(text, problem string) string {
	if problem == "" {
		return text
	}
	return text + ": " + problem
}

func renewalText(p *model.VolumePolicy) string {
	switch {
	case p.StandbyEvery() == 0:
		return "together with the other volumes of its job"
	case p.AutoPromote:
		return fmt.Sprintf("every %v; promoted automatically", p.StandbyEvery())
	}
	return fmt.Sprintf("every %v; promoted by steppe volume promote", p.StandbyEvery())
}

// MoveText says how far a move has come.
func MoveText(m *model.VolumeMove) string {
	switch {
	case m.Phase == model.MoveDone && m.AsOf != 0:
		return promotionText(m)
	case m.Active() && m.AsOf != 0 && m.Problem == "":
		return "stopping its tasks, to go on from the standby on " + m.NodeName
	case m.Phase == model.MoveDone:
		return fmt.Sprintf("moved from %s to %s; its tasks were stopped %s before the switch",
			m.FromNodeName, m.NodeName, base.Age(time.Duration(m.EndedAt-m.StoppedAt)))
	case m.Phase == model.MoveFailed && m.NodeID == "":
		return "cannot move: " + m.Problem
	case m.Phase == model.MoveFailed:
		return fmt.Sprintf("stays on %s, because the move to %s failed: %s", m.FromNodeName, m.NodeName, m.Problem)
	case m.Phase == model.MoveStopping:
		return "stopping its tasks, and copying the rest to " + m.NodeName
	case m.Problem != "" && m.Attempts > 0:
		return fmt.Sprintf("attempt %d to move to %s failed, retrying: %s", m.Attempts, m.NodeName, m.Problem)
	case m.Size > 0:
		return fmt.Sprintf("copying to %s: %s of %s", m.NodeName, base.Bytes(m.Copied), base.Bytes(m.Size))
	}
	return cmp.Or(m.Problem, "copying to "+m.NodeName+" while its tasks run")
}

func promotionText(m *model.VolumeMove) string {
	how := "promoted"
	if m.Automatic {
		how = "promoted automatically"
	}
	return fmt.Sprintf("the standby on %s was %s at %s; what %s wrote after %s is lost",
		m.NodeName, how, base.Time(time.Unix(0, m.EndedAt)), m.FromNodeName, base.Time(time.Unix(0, m.AsOf)))
}
