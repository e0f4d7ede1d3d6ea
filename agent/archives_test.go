package agent

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestArchivesNeedTheRightToMount(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	must(msg.NodeRegisterAt.Call(t.Context(), g.servers(), &msg.NodeRegisterRequest{Node: testNode(ownNode)}))
	g.want(200, rootSecret, "PUT /v1/namespace/team", `{"Name":"team"}`)
	for name, plugin := range map[string]string{"made": model.VolumePlugin, "path": ""} {
		v := model.HostVolume{ID: name, Name: name, Namespace: "default", PluginID: plugin, HostPath: "/srv/" + name, NodeID: ownNode, State: model.VolumeReady}
		must(g.srv.host.Propose(t.Context(), must(fsm.NewCommand(&fsm.PutVolume{Volume: v}))))
	}
	token := func(name, namespace, mount string) string {
		return g.token(name, `namespace "`+namespace+`" { capabilities = ["submit-job"] }`+"\n"+`host_volume "*" { policy = "`+mount+`" }`).SecretID
	}
	const made = " /v1/volume/host/made/archive"
	says(t, g.want(403, token("none", "default", "deny"), "GET"+made, ""), "mount-readonly")
	says(t, g.want(403, token("reader", "default", "read"), "PUT"+made, ""), "mount-readwrite")
	says(t, g.want(403, token("writer", "default", "write"), "PUT /v1/volume/host/path/archive", ""), "host-volume-register")
	team := token("team", "team", "write")
	for _, method := range []string{"GET", "PUT"} {
		says(t, g.want(403, team, method+made, ""), "submit-job")
		g.want(404, team, method+made+"?namespace=team", "")
	}
}
