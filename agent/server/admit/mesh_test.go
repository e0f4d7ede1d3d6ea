package admit

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

func (s *stage) setMesh(t *testing.T, c mesh.Config) error {
	_, err := msg.MeshSet.Call(t.Context(), s.call, &msg.MeshSetRequest{Config: c})
	return err
}

func expectRefusal(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestMeshJoin(t *testing.T) {
	s := newStage()
	s.Must(&fsm.RegisterNode{Node: &model.Node{ID: "a", SecretID: "secret"}})
	join := func(secret string) error {
		peer := mesh.Peer{NodeID: "other", PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)),
			Address: "192.0.2.1", MTU: 1420, Blocks: []string{"10.208.7.0/24"}}
		_, err := msg.MeshJoin.Call(t.Context(), s.call, &msg.MeshJoinRequest{NodeProof: msg.NodeProof{NodeID: "a", SecretID: secret}, Peer: peer})
		return err
	}
	expectRefusal(t, join("secret"), "network is off")
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.Trial}), "")
	expectRefusal(t, join("wrong"), "Permission denied")
	expectRefusal(t, join("secret"), "")
	joined := s.Store.Snapshot()
	if p := joined.MeshPeer("a"); p == nil || len(p.Blocks) != 1 || p.Blocks[0] != "10.208.0.0/24" {
		t.Errorf("%+v", p)
	}
	expectRefusal(t, join("secret"), "")
	if s.Store.Snapshot().Index() != joined.Index() {
		t.Error("a join that changes nothing was written to the log")
	}
}

func TestMeshAvoidsWhatIsInUse(t *testing.T) {
	s := newStage()
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.On, Range: "240.0.0.0/8"}), "overlaps the service_range")
	register := func(port int) error {
		job := web()
		job.TaskGroups[0].Networks = []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "p", Value: port}}}}
		_, err := msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: job})
		return err
	}
	expectRefusal(t, register(mesh.DefaultPort), "")
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.On}), "a job has port 4650")
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.On, Port: 51820}), "")
	expectRefusal(t, register(51820), "carries the cluster's network")
}

func TestMeshObserveInProcess(t *testing.T) {
	seen, err := msg.MeshObserve.Call(t.Context(), newStage().call, &msg.MeshObserveRequest{})
	if err != nil || seen.Address != "" {
		t.Errorf("%+v, %v", seen, err)
	}
}
