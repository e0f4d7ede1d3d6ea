package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

func TestServiceBlocks(t *testing.T) {
	const file = `{"ID":"j","TaskGroups":[{"Name":"g","Networks":[{"Mode":%q,"DynamicPorts":[{"Label":"http","To":80}]}],
		"Services":[{"Name":"web",%s}],"Tasks":[{"Name":"t","Driver":"exec"}]}]}`
	proxy := func(text string) string { return `"Connect":{"SidecarService":{"Proxy":{` + text + `}}}` }
	upstream := func(text string) string {
		return proxy(`"Upstreams":[{"DestinationName":"db","LocalBindPort":5` + text + `}]`)
	}
	for _, c := range []struct{ mode, service, problem, warning string }{
		{"host", `"Provider":"steppe","PortLabel":"http","VirtualPort":81`, "", ""},
		{"host", `"PortLabel":"htp"`, "use one of: http", ""},
		{"host", `"VirtualPort":81`, "has no port", ""},
		{"host", `"PortLabel":"http","VirtualPort":70000`, "1 to 65535", ""},
		{"host", `"Connect":{"Native":true}`, "", "no mutual TLS"},
		{"bridge", `"Connect":{"SidecarService":{},"SidecarTask":{},"Gateway":null}`, "", "without effect: sidecar_task"},
		{"bridge", `"Connect":{"Gateway":{}}`, "gateway is not supported", ""},
		{"bridge", `"Connect":{"SidecarService":7}`, "cannot be read", ""},
		{"bridge", upstream(""), "", "no mutual TLS"},
		{"host", upstream(""), `mode = "bridge"`, ""},
		{"bridge", upstream(`,"Datacenter":"far"`), "datacenter is not supported", ""},
		{"bridge", upstream(`,"LocalBindSocketPath":"/s"`), "local_bind_socket_path is not supported", ""},
		{"bridge", upstream(`},{"DestinationName":"other","LocalBindPort":5`), "already leads to db", ""},
		{"bridge", proxy(`"TransparentProxy":{}`), "transparent_proxy is not supported", ""},
		{"bridge", proxy(`"Expose":{"Paths":[{"LocalPathPort":80,"ListenerPort":"http"}]}`), "", "proxy.expose"},
		{"bridge", proxy(`"Expose":{"Paths":[{"LocalPathPort":81,"ListenerPort":"http"}]}`), "to = 81", ""},
	} {
		j, _, err := model.DecodeJob(fmt.Appendf(nil, file, c.mode, c.service))
		if err != nil {
			t.Fatal(err)
		}
		j.Canonicalize()
		problems, warnings := rules.Problems(j), rules.Warnings(j)
		if (len(problems) == 0) != (c.problem == "") || !strings.Contains(fmt.Sprint(problems), c.problem) ||
			!strings.Contains(fmt.Sprint(warnings), c.warning) {
			t.Errorf("%s: problems %v, warnings %v", c.service, problems, warnings)
		}
	}
}
