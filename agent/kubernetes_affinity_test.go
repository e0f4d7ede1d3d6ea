package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// addNodes registers nodes that get pods, and never start them.
func (f front) addNodes(count int) {
	for i := range count {
		n := testNode(fmt.Sprint(ownNode[:len(ownNode)-1], i))
		n.Name = fmt.Sprint("n", i)
		n.Drivers = map[string]*model.DriverInfo{"container": {Detected: true, Healthy: true}, "docker": {Detected: true, Healthy: true}}
		n.Attributes[model.AttrNetwork] = "1"
		must(msg.NodeRegisterAt.Call(f.t.Context(), f.servers(), &msg.NodeRegisterRequest{Node: n}))
	}
}

func TestPodsOfOtherJobsCountInPlacement(t *testing.T) {
	f := startFront(t)
	f.addNodes(3)
	const term = `{"topologyKey":"kubernetes.io/hostname","labelSelector":{"matchLabels":{"app":%q}}}`
	const required = `{"requiredDuringSchedulingIgnoredDuringExecution":[` + term + `]}`
	const preferred = `{"preferredDuringSchedulingIgnoredDuringExecution":[{"weight":1,"podAffinityTerm":` + term + `}]}`
	create := func(name, app, affinity string) {
		f.do(201, "POST "+inDefault+"pods", kubeObject("v1", "Pod", fmt.Sprintf(`"name":%q,"labels":{"app":%q}`, name, app),
			`,"spec":{"containers":[{"name":"c","image":"i","ports":[{"containerPort":80}],`+
				`"resources":{"requests":{"memory":"1Gi"}}}],"affinity":{`+affinity+`}}`))
	}
	nodeOf := func(name string) (node string) {
		f.until(name+" is placed", func() bool {
			node = f.do(200, "GET "+inDefault+"pods/"+name, "").at("spec.nodeName")
			return node != ""
		})
		return node
	}
	waits := func(name, why string) {
		f.until(name+" waits", func() bool {
			return strings.Contains(f.do(200, "GET "+inDefault+"pods/"+name, "").text(), "Unschedulable")
		})
		f.mentions(f.want(200, rootSecret, "GET /v1/job/"+name+"/evaluations", ""), why)
	}
	pause := func(paused bool) {
		f.want(200, rootSecret, "PUT /v1/operator/scheduler/configuration", fmt.Sprintf(`{"PauseEvalBroker":%t}`, paused))
	}
	for app, rule := range map[string]string{"soft": preferred, "hard": required} {
		pause(true) // so that they are scheduled at the same moment
		for i := range 3 {
			create(fmt.Sprint(app, i), app, `"podAntiAffinity":`+fmt.Sprintf(rule, app))
		}
		pause(false)
		if nodes := map[string]bool{nodeOf(app + "0"): true, nodeOf(app + "1"): true, nodeOf(app + "2"): true}; len(nodes) != 3 {
			t.Errorf("%s: got the nodes %v, want three", app, nodes)
		}
	}
	create("soft3", "soft", `"podAntiAffinity":`+fmt.Sprintf(preferred, "soft"))
	nodeOf("soft3")
	create("repelled", "hard", "")
	waits("repelled", "avoids this one")
	create("follower", "other", `"podAffinity":`+fmt.Sprintf(required, "primary"))
	waits("follower", "no pod with app=primary")

	f.do(200, "MERGE "+inDefault+"pods/soft1", `{"metadata":{"labels":{"app":"primary"}}}`)
	if got, want := nodeOf("follower"), nodeOf("soft1"); got != want {
		t.Errorf("the follower is on %s, want %s", got, want)
	}
	freed := nodeOf("hard2")
	f.do(200, "DELETE "+inDefault+"pods/hard2", "")
	if got := nodeOf("repelled"); got != freed {
		t.Errorf("the repelled pod is on %s, want %s", got, freed)
	}
}
