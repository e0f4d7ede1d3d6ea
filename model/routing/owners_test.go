package routing

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestClaimed(t *testing.T) {
	a := &model.Allocation{AllocatedResources: &model.AllocatedResources{}, NetworkStatus: &model.AllocNetworkStatus{Address: "10.1.0.5"}}
	a.AllocatedResources.Shared.Ports = append(a.AllocatedResources.Shared.Ports, model.PortMapping{Value: 20000, HostIP: "0.0.0.0"})
	node := &model.Node{HTTPAddr: "192.0.2.1:4646"}
	for address, want := range map[string]bool{"10.1.0.5:80": false, "192.0.2.1:20000": false,
		"10.1.0.6:80": true, "192.0.2.1:20001": true, "192.0.2.2:20000": true} {
		if got := Claimed(model.ServiceRoute{Local: address, Remote: address}, a, node); got != want {
			t.Errorf("%s: got %t, want %t", address, got, want)
		}
	}
}

func TestPasswordsOfOneNameAreLimited(t *testing.T) {
	const hash = ":{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n"
	lines, err := ParseUsers(&model.Variable{Items: map[string]string{"users": strings.Repeat("ann"+hash, 300) + "bob" + hash}})
	if len(lines) != MaxUserHashes+1 || err == nil {
		t.Errorf("got %d lines and %v, want %d and an error", len(lines), err, MaxUserHashes+1)
	}
}
