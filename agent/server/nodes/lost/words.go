package lost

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
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/standing"
)

const asynchronous = " goes on from its replica, which may lack the newest commits, because synchronous_commit is off or local."

// describe puts a plan into sentences.
func (h *Handlers) describe(snap *state.Snapshot, p *loss.Plan) {
	if p.Server {
		p.Notes = append(p.Notes, fmt.Sprintf("%s will be removed from the cluster, and loses its vote as a server.", p.NodeName))
	} else {
		p.Notes = append(p.Notes, fmt.Sprintf("%s will be removed from the cluster.", p.NodeName))
	}
	for _, d := range p.Data {
		switch {
		case d.Problem != "":
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s does not come back, because %s.", subject(d), strings.TrimSuffix(d.Problem, ".")))
		case d.Source == loss.Empty:
			p.Warnings = append(p.Warnings, subject(d)+" has no copy, and is given up. Its jobs start without that data.")
		case d.Source == loss.Peers:
			p.Notes = append(p.Notes, subject(d)+" comes back empty, and gets its data from the other members.")
		case isAutomatic(d) && d.Asynchronous:
			p.Notes = append(p.Notes, subject(d)+asynchronous)
		case isAutomatic(d):
			p.Notes = append(p.Notes, subject(d)+" has every commit on another machine.")
		default:
			p.Notes = append(p.Notes, fmt.Sprintf("%s comes back from its %s. %s", subject(d), d.Source, cost(p, d)))
		}
	}
	p.Warnings = slices.Concat(p.Warnings, perNode(p), attachments(snap, p))
}

// outcome says what has become of some data.
func outcome(snap *state.Snapshot, p *loss.Plan, d loss.Data) string {
	switch {
	case d.Problem != "":
		return fmt.Sprintf("%s is not back, because %s.", subject(d), strings.TrimSuffix(d.Problem, "."))
	case d.Source == loss.Empty:
		return subject(d) + " was given up, and all its data is lost."
	case d.Source == loss.Peers:
		return subject(d) + " was made anew, for the data of the other members."
	case isAutomatic(d) && d.Asynchronous:
		return subject(d) + asynchronous
	case isAutomatic(d):
		return subject(d) + " has lost nothing."
	case d.Source == loss.Replica:
		return fmt.Sprintf("%s goes on from its replica. %s", subject(d), cost(p, d))
	}
	node := cmp.Or(snap.Volume(d.Volumes[0].ID), &model.HostVolume{NodeName: "no node"}).NodeName
	return fmt.Sprintf("%s is on %s, from its %s. %s", subject(d), node, d.Source, cost(p, d))
}

// cost says which writes a copy lacks.
func cost(p *loss.Plan, d loss.Data) string {
	text := "Writes after " + time.Unix(0, d.At).UTC().Format("2006-01-02 15:04:05 UTC") + " are lost"
	if p.Since > d.At {
		text += ": up to " + standing.Age(time.Duration(p.Since-d.At).Truncate(time.Second)+time.Second)
	}
	return text + "."
}

// subject begins a sentence about some data with its apps.
func subject(d loss.Data) string {
	if len(d.Apps) == 0 {
		return "Volume " + volumeNames(d)
	}
	names := seq.Map(d.Apps, func(app string) string { return hint.Qualified(d.Namespace, app) })
	return strings.Join(seq.Abridge(names, 5), ", ") + ": volume " + volumeNames(d)
}

func volumeNames(d loss.Data) string {
	names := seq.Map(d.Volumes, func(v loss.Volume) string { return hint.Qualified(d.Namespace, v.Name) })
	if len(names) == 1 {
		return names[0]
	}
	return names[0] + " (with " + strings.Join(seq.Abridge(names[1:], 5), ", ") + ")"
}

func perNode(p *loss.Plan) []string {
	return seq.Map(p.PerNode, func(d loss.Data) string {
		return fmt.Sprintf("%s does not come back, because its job has one on every node. Its backups stay. To forget it: steppe volume delete %s",
			subject(d), hint.InNamespace(d.Namespace, fmt.Sprintf("-force %.8s", d.Volumes[0].ID)))
	})
}

// attachments names the CSI volumes that wait for the machine to let go. Detaching one that is still written to would ruin it.
func attachments(snap *state.Snapshot, p *loss.Plan) (lines []string) {
	for a := range snap.NodeAttachments(p.NodeID) {
		if a.Exclusive() && a.Fence == 0 && a.State != model.Detaching {
			lines = append(lines, fmt.Sprintf("The CSI volume %s stays attached to %s, and its jobs wait. If the machine is off: steppe volume detach %s",
				hint.Qualified(a.Namespace, a.VolumeID), p.NodeName, hint.InNamespace(a.Namespace, a.VolumeID+" "+p.NodeID)))
		}
	}
	return lines
}

// seatAdvice says what is left to do after the loss of a server.
func (h *Handlers) seatAdvice(p *loss.Plan) (lines []string) {
	if !p.Server {
		return nil
	}
	if voters := h.voters(p.NodeID); voters < 3 {
		lines = append(lines, fmt.Sprintf("Servers that vote: %d, so the loss of another would stop the cluster. "+
			"Add one: steppe join-token create -role server", voters))
	}
	if !h.cfg.Secured() {
		return append(lines, "Erase its disk. The cluster has no authority of its own, so the machine would join again if it were started.")
	}
	return append(lines, "Its disk has the cluster's keys. If somebody else may get that, replace them: steppe rotate -stolen "+p.NodeID)
}
