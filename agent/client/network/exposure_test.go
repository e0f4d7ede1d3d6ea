package network

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
)

func TestExposure(t *testing.T) {
	a := attach.Alloc{Group: &model.TaskGroup{Networks: []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "web"},
		{Label: "db", HostNetwork: "private"}}}}}}
	ports := publish([]model.PortMapping{{Label: "web", HostIP: "10.0.0.1", Value: 80}, {Label: "db", HostIP: "10.0.0.1", Value: 5432}}, nil)
	const db = "10.0.0.1:5432 127.0.0.1:5432"
	for want, e := range map[string]Exposure{
		"10.0.0.1:80 127.0.0.1:80 " + db:              {},
		"10.0.0.1:80 192.0.2.1:80 127.0.0.1:80 " + db: {Cluster: netip.MustParseAddr("10.0.0.1"), Public: netip.MustParseAddr("192.0.2.1")},
		":80 " + db: {Wildcard: true},
	} {
		var got []string
		for _, p := range e.widen(a, ports) {
			got = append(got, fmt.Sprint(p.HostIP, ":", p.HostPort))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%+v: %s, want %s", e, got, want)
		}
	}
}
