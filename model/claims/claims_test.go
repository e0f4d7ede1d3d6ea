package claims

import (
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// oneNode has a node with a volume and its writer.
type oneNode struct {
	State  // for CSI volumes, which this test has none of
	node   *model.Node
	volume *model.HostVolume
	writer *model.Allocation
}

func (s oneNode) VolumesNamed(_, _ string) []*model.HostVolume { return []*model.HostVolume{s.volume} }
func (s oneNode) NodesOffering(string) []*model.Node           { return nil }
func (s oneNode) Node(string) *model.Node                      { return s.node }

func (s oneNode) AllocsByNode(string) iter.Seq[*model.Allocation] {
	return slices.Values([]*model.Allocation{s.writer})
}

func TestRemedyNamesTheRealObstacle(t *testing.T) {
	request := &model.VolumeRequest{Name: "data", Source: "data", AccessMode: model.AccessSingleWriter}
	in := &Instance{Job: &model.Job{ID: "db"}, Group: &model.TaskGroup{Name: "g"}, Requests: []*model.VolumeRequest{request}}
	for _, c := range []struct{ writer, disk, want string }{
		{"db.g[0]", "free space there", "free space there"},
		{"db.g[0]", "", "only where the volume is"},
		{"other.g[0]", "", "stop its present writer"},
	} {
		s := oneNode{
			node: &model.Node{
				ID: "n", Status: model.NodeStatusReady, SchedulingEligibility: model.NodeEligible, Attributes: map[string]string{model.AttrDiskProblem: c.disk},
			},
			volume: &model.HostVolume{ID: "v", Name: "data", NodeID: "n"},
		}
		s.writer = &model.Allocation{
			Name: c.writer, DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning, Volumes: []*model.VolumeClaim{claim(request, s.volume, s.node)},
		}
		if got := strings.Join(New(s).Remedies(in, nil), "; "); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
