package compose

import (
	"testing"
)

func TestStacks(t *testing.T) {
	inProject(t, map[string]string{"quoted.env": `A="b"`})
	const overlay = "\nnetworks: {default: {driver: overlay}}"
	for _, c := range []keyCase{
		{"deploy: {replicas: 2, restart_policy: {condition: any}}", "read as a Compose project"},
		{"init: true" + overlay, "read as a stack, because of driver: overlay"},
		{"deploy: {labels: {a: b}}", "restart { attempts = -1"},
		{"depends_on: {db: {condition: service_healthy}}" + db + "}" + overlay, "as Swarm would refuse a condition in depends_on"},
		{"ports: ['8080:80']" + overlay, `"steppe-protocol_tcp"] node_port = 8080`},
		{"ports: ['8080:80', '8080:80/udp']" + overlay, `"project-p"] node_port = 8080`},
		{"ports: ['0.0.0.0:8080:80']" + overlay, `"steppe-from_0-0-0-0_0"] node_port = 8080`},
		{"ports: ['53:53']" + overlay, "only on the nodes that run the service"},
		{"healthcheck: {test: up, start_period: 1m}" + overlay, `check_restart { limit = 1 grace = "1m0s" }`},
		{"deploy: {placement: {constraints: [node.role == Manager]}}", `attribute = "${attr.steppe.role}" value = "server"`},
		{"hostname: '{{.Task.Slot}}'\n    deploy: {mode: global}", `hostname = "${node.unique.id}"`},
		{"environment: {A: '{{if .Task.Slot}}'}" + overlay, "stays text"},
		{"environment: {DB_PASSWORD: 'hunter2{{.Task.Slot}}'}", `(env "NOMAD_ALLOC_SLOT")`},
		{"volumes: ['data:/d']\nvolumes: {data: {driver: 'acme/disks:1', driver_opts: {size: 2}}}", `plugin_id = "disks" size = 2048`},
		{"env_file: quoted.env" + overlay, `{ A = "\"b\"" }`},
		{"env_file: quoted.env" + overlay, "are part of the values of A"},
		{"restart: 'no'" + overlay, "restart { attempts = -1"},
		{"restart: 'no'" + overlay, "Swarm ignores it"},
		{"environment: {MASK: 022}", "YAML turns MASK: 022 into 18"},
		{"environment: {SINCE: 2026-03-04}", "YAML turns SINCE: 2026-03-04 into"},
		{"environment: {DB_PASSWORD: 01234}", "YAML changes the value of DB_PASSWORD"},
		{"restart: on-failure", `on_success = "complete"`},
		{"deploy: {restart_policy: {delay: 1h}}", `on_success = "repeat"`},
		{"deploy: {mode: global}", `stagger = "1s"`},
		{"volumes: ['own:/d']\nvolumes: {own: {name: 's-{{.Task.ID}}'}}", `source = "s-p_web-task"`},
		{"volumes: ['own:/d']\n    deploy: {replicas: 2}\nvolumes: {own: {name: 'n-{{.Node.ID}}'}}", "cannot share a volume that is named after the node"},
		{"volumes: ['all:/a', 'one:/b']\nvolumes: {all: {name: 'd-{{.Task.Slot}}'}, one: {name: d-1}}", "d-1 would be empty"},
		{"secrets: [{source: s, uid: '0', mode: 0400}]\nsecrets: {s: {external: true}}", `destination = "secrets/root.only/s"`},
		{"restart: on-failure\n    expose: [80]", `on_success = "fail"`},
	} {
		contains(t, convertService(t, c.yaml), c.want)
	}
}

func TestCPULimits(t *testing.T) {
	inProject(t, nil)
	for yaml, want := range map[string]string{
		"cpus: 1.1":   "cpu_limit = 1.1 }",
		"cpus: 0.001": "cpu_limit = 0.01 }",
		"cpu_quota: 25000\n    cpu_period: 50000":                                 "cpu_limit = 0.5 }",
		"deploy: {resources: {limits: {cpus: '0.5'}, reservations: {cpus: '2'}}}": "reserves 500 MHz and not 2000",
	} {
		contains(t, convertService(t, yaml), want)
	}
}
