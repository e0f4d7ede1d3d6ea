package agent

import (
	"encoding/json"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/model/join"
)

func TestIntroductionBindsNameAndPool(t *testing.T) {
	t.Parallel()
	g, _ := startWithNode(t)
	const route = "PUT /v1/acl/identity/client-introduction-token"
	for _, body := range []string{`{"NodePool":"all"}`, `{"NodePool":"a b"}`, `{"TTL":-1}`} {
		g.want(400, rootSecret, route, body)
	}
	var token struct{ JWT string }
	must(0, json.Unmarshal([]byte(g.want(200, rootSecret, route, `{"NodeName":"n","NodePool":"edge"}`)), &token))
	enter := func(token, name string) error {
		return failure(trust.Dir(t.TempDir()).Join(t.Context(), g.ends.RPC.Advertise, must(join.Parse(token)), ownNode, name))
	}
	register := func(name, pool string) error {
		n := testNode(ownNode)
		n.Name, n.NodePool = name, pool
		return failure(msg.NodeRegisterAt.Call(t.Context(), g.servers(), &msg.NodeRegisterRequest{Node: n}))
	}
	says(t, enter(token.JWT, "other"), "for the name n only")
	must(0, enter(token.JWT, "n"))
	says(t, register("other", "edge"), `name = "n"`)
	must(0, register("n", "edge"))
	must(0, enter(must(g.api().Cluster().CreateJoinToken(t.Context(), join.Options{AgentID: ownNode})).Secret, "n"))
	says(t, register("n", ""), `node_pool = "edge"`)
}
