package state

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
)

// MissingData says that a volume's node has not found its directory, and what to do. It returns "" otherwise, and for nil.
func (s *Snapshot) MissingData(v *model.HostVolume) string {
	if v == nil || v.Closed != "" {
		return ""
	}
	if n := s.Node(v.NodeID); n == nil || !strings.Contains(n.Attributes[model.AttrVolumesMissing], v.ID) {
		return ""
	}
	return fmt.Sprintf("the data of volume %s is gone from node %s: mount its disk, or run steppe volume restore %s",
		v.Name, v.NodeName, hint.InNamespace(v.Namespace, hint.Word(v.Name)))
}

// VolumeProblem says what is wrong with one of the volumes of an instance that is to run, or returns "". gone is set if that has lost its data.
func (s *Snapshot) VolumeProblem(a *model.Allocation) (problem string, gone bool) {
	if a.Terminal() {
		return "", false
	}
	for _, c := range a.Volumes {
		if !c.IsCSI() {
			if missing := s.MissingData(s.Volume(c.ID)); missing != "" {
				return missing, true
			}
			continue
		}
		v := s.CSIVolume(a.Namespace, c.Name)
		if v == nil {
			continue
		}
		if v.Problem != "" {
			problem = fmt.Sprintf("volume %s: %s", v.ID, v.Problem)
		}
		for at := range s.CSIAttachments(v) {
			if at.Problem != "" && a.ClientStatus == model.ClientPending {
				problem = fmt.Sprintf("volume %s on node %s: %s", v.ID, at.NodeName, at.Problem)
			}
		}
	}
	return problem, false
}
