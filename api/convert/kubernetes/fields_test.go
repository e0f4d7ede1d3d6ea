package kubernetes

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/steppe-project/steppe/model"
)

// These functions return a manifest with more fields in one place. See manifest for their lines.
func inSpec(kind, text string) string { return workloadOf(kind, text+",", "", "") }
func inPod(text string) string        { return workloadOf("Deployment", "", text+",", "") }
func inContainer(text string) string  { return workloadOf("Deployment", "", "", text) }
func inJob(text, restart string) string {
	return workloadOf("Job", text+",", "restartPolicy: "+restart+",", "")
}

func inCronJob(text string) string {
	return "{kind: CronJob, metadata: {name: web}, spec: {" + text +
		", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: redis}]}}}}}}"
}

func withVolume(volume, mount string) string {
	return workloadOf("Deployment", "", "volumes: [{name: v, "+volume+"}],", "volumeMounts: [{name: v, mountPath: /v, "+mount+"}]")
}

func withService(text string) string {
	return inContainer("ports: [{name: http, containerPort: 8080}]") + "{kind: Service, metadata: {name: web}, spec: {selector: {app: web}, " + text + "}}"
}

func withBudget(text string) string {
	return inSpec("Deployment", "replicas: 3") + "{kind: PodDisruptionBudget, metadata: {name: b}, spec: {selector: {matchLabels: {app: web}}, " + text + "}}"
}

func fromField(path string) string {
	return inContainer(`env: [{name: A, valueFrom: {fieldRef: {fieldPath: "` + path + `"}}}]`)
}

func fromResource(ref string) string {
	return inContainer("resources: {requests: {cpu: 250m}, limits: {memory: 64Mi}}, env: [{name: A, valueFrom: {resourceFieldRef: {" + ref + "}}}]")
}

func onNodes(terms string) string {
	return inPod("affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [" + terms + "]}}}")
}

const settings = "{kind: ConfigMap, metadata: {name: c}, data: {mode: fast}, binaryData: {blob: /w==}}\n"

// fieldCase is a manifest, and a part of the report or the job file that it must give. The meaning of each field is
// that of the Kubernetes API reference.
type fieldCase struct{ manifest, want string }

var mappedFields = map[string][]fieldCase{
	"process": {
		{inContainer("command: [sh, -c], args: [up], workingDir: /app"), `entrypoint = ["sh", "-c"] args = ["up"] work_dir = "/app"`},
		{inContainer("env: [{name: A, value: x}], args: ['$(A)', '$$(A)', '$(B)']"), `args = ["x", "$(A)", "$(B)"]`},
		{inContainer("imagePullPolicy: Never"), "docker save redis | steppe image load -"},
		{inPod("terminationGracePeriodSeconds: 10"), `kill_timeout = "10s"`},
		{inPod("terminationGracePeriodSeconds: 3601"), "a node waits at most for its max_kill_timeout"},
		{inContainer("lifecycle: {preStop: {exec: {command: [sh, -c, sleep 5]}}}"), `shutdown_delay = "5s" kill_timeout = "25s"`},
		{inContainer("lifecycle: {preStop: {sleep: {seconds: 5}}}"), `shutdown_delay = "5s" kill_timeout = "25s"`},
		{inPod("initContainers: [{name: i, image: i}]"), `lifecycle { hook = "prestart" }`},
		{inPod("initContainers: [{name: i, image: i, restartPolicy: Always}]"), `lifecycle { hook = "prestart" sidecar = true }`},
		{inPod("automountServiceAccountToken: true"), `identity { kubernetes = true }`},
		{inPod("hostname: www, subdomain: a, setHostnameAsFQDN: true"), `hostname = "www.a.default.svc.cluster.local"`},
		{inPod("hostname: www"), `hostname = "www"`},
		{inPod("hostAliases: [{ip: 192.0.2.1, hostnames: [a, b]}]"), `extra_hosts = ["a:192.0.2.1", "b:192.0.2.1"]`},
	},
	"environment": {
		{inContainer("env: [{name: A, value: a}, {name: B, value: '$(A)$(C)'}, {name: C, value: c}]"), `B = "a$(C)"`},
		{inContainer("env: [{name: A, value: one}, {name: A, value: two}]"), `env = { A = "two" }`},
		{inContainer("env: [{name: A}]"), `A = ""`},
		{inContainer("env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: mode}}}]") + settings, `A={{ key "configmaps/c/mode" | toJSON }}`},
		{inContainer("env: [{name: A, valueFrom: {secretKeyRef: {name: s, key: k}}}]"), "steppe var put secrets/s k=VALUE"},
		{inContainer("env: [{name: A, valueFrom: {secretKeyRef: {name: s, key: k, optional: true}}}]"), `if keyExists "secrets/s/k"`},
		{inContainer("envFrom: [{prefix: X_, configMapRef: {name: c}}]") + settings, `X_mode={{ key "configmaps/c/mode"`},
		{inContainer("envFrom: [{configMapRef: {name: c}}], env: [{name: mode, value: own}]") + settings, `env = { mode = "own" }`},
		{fromField("metadata.name"), `A = "web-${NOMAD_SHORT_ALLOC_ID}"`},
		{fromField("metadata.namespace"), `A = "default"`},
		{fromField("metadata.uid"), `A = "${NOMAD_ALLOC_ID}"`},
		{fromField("metadata.labels['app']"), `A = "web"`},
		{fromField("metadata.labels['apps.kubernetes.io/pod-index']"), `A = "${NOMAD_ALLOC_INDEX}"`},
		{fromField("spec.nodeName"), `A = "${node.unique.name}"`},
		{fromField("spec.serviceAccountName"), `A = "default"`},
		{fromField("status.hostIP"), `${attr.unique.network.ip-address}"`},
		{fromField("status.podIP"), `A = "${NOMAD_ALLOC_IP}"`},
		{fromResource("resource: limits.memory"), `A = "67108864"`},
		{fromResource("resource: limits.memory, divisor: 1Mi"), `A = "64"`},
		{fromResource("resource: requests.cpu"), `A = "1"`},
		{fromResource("resource: requests.cpu, divisor: 1m"), `A = "250"`},
		{fromResource("resource: limits.cpu"), `A = "${attr.cpu.numcores}"`},
	},
	"resources": {
		{inContainer("resources: {requests: {cpu: 0.5, memory: 1.5Gi}}"), "cpu = 500 memory = 1536"},
		{inPod("resources: {requests: {cpu: 300m, memory: 100Mi}, limits: {memory: 1Gi}}"), "memory_hard_limit = 1024 } resources { cpu = 300 memory = 100 }"},
		{inContainer("resources: {requests: {memory: 1G}}"), "memory = 954"},
		{inContainer("resources: {requests: {memory: 128Mi}, limits: {memory: 256Mi}}"), "memory_hard_limit = 256"},
		{inContainer("resources: {limits: {cpu: 2, memory: 256Mi}}"), "cpu = 2000 cpu_limit = 2 memory = 256"},
		{inContainer("resources: {limits: {memory: 4Mi}}"), "4Mi is raised to the minimum"},
		{inContainer("resources: {limits: {ephemeral-storage: 2Gi}}"), "ephemeral_disk { size = 2048 }"},
	},
	"security": {
		{inPod("securityContext: {runAsUser: 1000, runAsGroup: 3000}"), `user = "1000:3000"`},
		{workloadOf("Deployment", "", "securityContext: {runAsUser: 1},", "securityContext: {runAsUser: 2}"), `user = "2"`},
		{inPod("securityContext: {supplementalGroups: [4000], fsGroup: 2000}"), `group_add = ["4000", "2000"]`},
		{inPod("securityContext: {runAsGroup: 5}"), "without runAsUser it is an additional group"},
		{inPod("securityContext: {runAsNonRoot: true}"), "run_as_non_root = true"},
		{inPod("securityContext: {sysctls: [{name: net.core.somaxconn, value: '1024'}]}"), `"net.core.somaxconn" = "1024"`},
		{inPod("hostPID: true"), `pid_mode = "host"`},
		{inContainer("securityContext: {privileged: true}"), "allow_privileged = true"},
		{inContainer("securityContext: {readOnlyRootFilesystem: true}"), "readonly_rootfs = true"},
		{inContainer("securityContext: {allowPrivilegeEscalation: false}"), `security_opt = ["no-new-privileges"]`},
		{inContainer("securityContext: {capabilities: {add: [NET_ADMIN], drop: [ALL]}}"), `cap_add = ["NET_ADMIN"] cap_drop = ["ALL"]`},
		{inContainer("securityContext: {seccompProfile: {type: Unconfined}}"), `"seccomp=unconfined"`},
		{inPod("securityContext: {seccompProfile: {type: Localhost, localhostProfile: a/p.json}}"), `"seccomp=localhost/a/p.json"`},
		{inContainer("securityContext: {appArmorProfile: {type: Localhost, localhostProfile: own}}"), `"apparmor=own"`},
	},
	"probes": {
		{inContainer("readinessProbe: {httpGet: {port: 6379}}"),
			`type = "http" path = "/" task = "main" interval = "10s" timeout = "1s" failures_before_critical = 3`},
		{inContainer("readinessProbe: {httpGet: {port: 1, scheme: HTTPS}}"), `protocol = "https" tls_skip_verify = true`},
		{inContainer("readinessProbe: {exec: {command: [cat, /ok]}}"), `type = "script" command = "cat" args = ["/ok"]`},
		{inContainer("readinessProbe: {grpc: {port: 1, service: s}}"), `type = "grpc" grpc_service = "s" port = "1"`},
		{inContainer("readinessProbe: {tcpSocket: {port: 1}, successThreshold: 2, failureThreshold: 5}"),
			"success_before_passing = 2 failures_before_critical = 5"},
		{inContainer("readinessProbe: {tcpSocket: {port: 1}, initialDelaySeconds: 5}"), "ready as soon as the probe passes"},
		{inContainer("livenessProbe: {tcpSocket: {port: 1}}, startupProbe: {tcpSocket: {port: 1}, failureThreshold: 30}"), `grace = "5m`},
	},
	"storage": {
		{withVolume("ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce]}}}", ""), `volumes = ["../alloc/data/v:/v"]`},
		{withVolume("hostPath: {path: /mnt, type: Directory}", "mountPropagation: Bidirectional"), `bind_options { propagation = "rshared" }`},
		{withVolume("hostPath: {path: /mnt}", "mountPropagation: Bidirectional"), `"/mnt:/v:rshared"`},
		{withVolume("emptyDir: {}", "readOnly: true"), `volumes = ["../alloc/data/v:/v:ro"]`},
		{withVolume("emptyDir: {medium: Memory, sizeLimit: 1Mi}", ""), "tmpfs_options { size = 1048576 }"},
		{withVolume("persistentVolumeClaim: {claimName: pg}", ""), `source = "pg" create = true access_mode = "single-node-single-writer"`},
		{withVolume("persistentVolumeClaim: {claimName: pg, readOnly: true}", ""), `destination = "/v" read_only = true`},
		{withVolume("persistentVolumeClaim: {claimName: pg}", "subPath: a/b"), `path = "a/b" destination = "/v"`},
		{withVolume("hostPath: {path: /srv, type: Directory}", ""), `type = "bind" source = "/srv" target = "/v"`},
		{withVolume("configMap: {name: c}", "") + settings, `key \"configmaps/c/blob\" | base64Decode`},
		{withVolume("configMap: {name: c, defaultMode: 0755}", "") + settings, `755"`},
		{withVolume("configMap: {name: c, items: [{key: mode, path: a/b}]}", "") + settings, `/a/b"`},
		{withVolume("configMap: {name: c}", "subPath: mode") + settings, `/mode:/v:ro"`},
		{workloadOf("StatefulSet", "volumeClaimTemplates: [{metadata: {name: d}}],", "", "volumeMounts: [{name: d, mountPath: /d}]"),
			`source = "d-web" create = true per_alloc = true`},
		{"{kind: PersistentVolumeClaim, metadata: {name: p}, spec: {accessModes: [ReadWriteMany]}}", "all pods that use the volume run on its node"},
	},
	"placement": {
		{onNodes("{matchExpressions: [{key: a, operator: Exists}]}, {}, {matchExpressions: [{key: b, operator: NotIn, values: [x, z]}]}"),
			`operator = "any_of" value = "${meta.a} is_set || ${meta.b} != x && ${meta.b} != z"`},
		{inPod("priorityClassName: system-node-critical"), "priority = 100"},
		{inPod("priorityClassName: spare") + "{kind: PriorityClass, metadata: {name: spare}, value: -10}", "priority = 37"},
		{inPod("nodeName: n1"), `attribute = "${node.unique.name}" value = "n1"`},
		{inPod("nodeSelector: {disk: ssd}"), `attribute = "${meta.disk}" value = "ssd"`},
		{inPod("nodeSelector: {kubernetes.io/arch: arm64}"), `attribute = "${attr.cpu.arch}" value = "arm64"`},
		{onNodes("{matchExpressions: [{key: a, operator: NotIn, values: [x]}]}"), `operator = "!=" value = "x"`},
		{onNodes("{matchExpressions: [{key: a, operator: DoesNotExist}]}"), `operator = "is_not_set"`},
		{onNodes("{matchExpressions: [{key: a, operator: In, values: [x]}]}, {matchExpressions: [{key: a, operator: In, values: [z]}]}"), `value = "x,z"`},
		{
			inPod("topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: " +
				"DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]"),
			`spread { attribute = "${node.datacenter}"`,
		},
	},
	"rollouts": {
		{inSpec("Deployment", "replicas: 4, strategy: {type: Recreate}"), "max_parallel = 4"},
		{inSpec("Deployment", "replicas: 10, strategy: {rollingUpdate: {maxUnavailable: 39%}}"), "max_parallel = 3"},
		{inSpec("Deployment", "minReadySeconds: 20"), `min_healthy_time = "20s"`},
		{inSpec("Deployment", "progressDeadlineSeconds: 45"), `progress_deadline = "45s"`},
		{inSpec("DaemonSet", "updateStrategy: {rollingUpdate: {maxUnavailable: 3}}"), "max_parallel = 3"},
		{inSpec("DaemonSet", "updateStrategy: {type: OnDelete}"), "max_parallel = 0 on_delete = true"},
		{inSpec("StatefulSet", "podManagementPolicy: Parallel"), "ordered = false"},
		{inSpec("StatefulSet", "replicas: 3, updateStrategy: {rollingUpdate: {partition: 2}}"), "partition = 2"},
		{withBudget("minAvailable: 2"), `min_available = "2"`},
		{withBudget("maxUnavailable: 0"), "one instance of job \"web\" may leave at a time"},
	},
	"jobs": {
		{inJob("parallelism: 1", "Never"), "reschedule { attempts = 6"},
		{inJob("backoffLimit: 2", "OnFailure"), "restart { attempts = 2"},
		{inJob("completions: 3, parallelism: 3, completionMode: Indexed", "Never"), `JOB_COMPLETION_INDEX = "${NOMAD_ALLOC_INDEX}"`},
		{inJob("activeDeadlineSeconds: 50", "Never"), `max_run_duration = "50s"`},
		{inJob("completions: 5, parallelism: 2, backoffLimitPerIndex: 1, maxFailedIndexes: 2", "Never"), "completion { parallelism = 2 fail_after = 3 }"},
		{inJob("completions: 5, successPolicy: {rules: [{succeededIndexes: '0,2-3'}]}", "Never"), `succeed_after = 3 success_indexes = "0,2-3"`},
		{inJob("podFailurePolicy: {rules: [{action: Count, onExitCodes: {operator: In, values: [2]}}, "+
			"{action: FailJob, onExitCodes: {operator: NotIn, values: [9]}}]}", "Never"), `final_exit_codes = "1,3-8,10-255"`},
		{inJob("suspend: true", "Never"), "count = 0"},
		{inCronJob("schedule: '0 3 * * *', timeZone: Europe/Berlin"), `crons = ["0 3 * * *"] time_zone = "Europe/Berlin"`},
		{inCronJob("schedule: '@midnight', concurrencyPolicy: Forbid"), `crons = ["@daily"] prohibit_overlap = true`},
		{inCronJob("schedule: '@every 15m'"), `crons = ["*/15 * * * *"]`},
		{inCronJob("schedule: '@every 6h'"), `crons = ["0 */6 * * *"]`},
		{inCronJob("schedule: '@hourly', suspend: true"), "enabled = false"},
		{inCronJob("schedule: '@hourly', startingDeadlineSeconds: 60"), `catch_up = "skip"`},
	},
	"services": {
		{withService("ports: [{port: 80, targetPort: http}]"), `port = "8080" virtual_port = 80`},
		{withService("ports: [{port: 80}]"), `name = "web" port = "80"`},
		{withService("type: NodePort, ports: [{port: 80, nodePort: 30080}]"), "node_port = 30080"},
		{withService("clusterIP: None"), "headless = true"},
		{withService("clusterIP: 10.96.0.9, ports: [{port: 80}]"), "the service gets another address"},
		{withService("trafficDistribution: PreferSameNode, ports: [{port: 80}]"), "prefer_local = true"},
		{inContainer("ports: [{containerPort: 80, hostPort: 8080}]"), "static = 8080"},
		{inContainer("ports: [{containerPort: 80, hostPort: 8080, hostIP: 127.0.0.1}]"), `host_network = "loopback"`},
	},
}

func TestMappedFields(t *testing.T) {
	for name, cases := range mappedFields {
		t.Run(name, func(t *testing.T) {
			for _, c := range cases {
				got := strings.Join(strings.Fields(outcome(t, c.manifest)), " ")
				if !strings.Contains(got, c.want) || strings.Contains(got, "# refused") || strings.HasPrefix(got, "error") {
					t.Errorf("%s\nwant %s, and no refusal; got %s", c.manifest, c.want, got)
				}
			}
		})
	}
}

// A valid field that Steppe cannot honour is refused, and an invalid one is an error. Both name the line and the cause.
func TestRefusedAndInvalidFields(t *testing.T) {
	for _, c := range []struct{ manifest, start, cause string }{
		{inPod("readinessGates: [{conditionType: a}]"), "# refused f:5", "apply the manifest"},
		{inPod("schedulingGates: [{name: a}]"), "# refused f:5", "only for a Pod"},
		{inContainer("ports: [{containerPort: 1, hostPort: 1, hostIP: 192.0.2.1}]"), "# refused f:6", "write 127.0.0.1"},
		{withVolume("emptyDir: {}", "mountPropagation: Bidirectional"), "# refused f:6", "only a hostPath"},
		{withVolume("ephemeral: {volumeClaimTemplate: {spec: {volumeMode: Block}}}", ""), "# refused f:5", "write a claim of its own"},
		{inPod("activeDeadlineSeconds: 5"), "# refused f:5", "only work that ends has a time limit"},
		{inPod("securityContext: {runAsNonRoot: true, runAsUser: 0}"), "# refused f:5", "contradicts runAsNonRoot"},
		{inPod("securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../p.json}}"), "error f:5", "must be a path below"},
		{inPod("affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a}]}}"),
			"# refused f:5", "put the containers in one pod"},
		{withVolume("hostPath: {path: /var/run/docker.sock}", ""), "# refused f:5", "no container runtime's socket"},
		{withVolume("emptyDir: {medium: HugePages}", ""), "# refused f:5", "delete medium"},
		{inContainer("resources: {limits: {memroy: 1Gi}}"), "# refused f:6", `did you mean "memory"?`},
		{inContainer("ports: [{containerPort: 1, protocol: SCTP}]"), "# refused f:6", "TCP and UDP only"},
		{inContainer("env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: mod}}}]") + settings, "# refused f:6", `did you mean "mode"?`},
		{inContainer("env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: blob}}}]") + settings, "# refused f:6", "mount it as a file"},
		{fromField("status.phase"), "# refused f:6", `unknown fieldPath "status.phase"`},
		{inCronJob("schedule: '@daily', concurrencyPolicy: Replace"), "# refused f:1", "write Forbid"},
		{withService("ports: [{port: 53, targetPort: 1}, {port: 53, targetPort: 2, protocol: UDP}]"), "# refused f:8", "give both the same"},
		{withService("type: NodePort, ports: [{port: 1, nodePort: 30001}, {port: 2, nodePort: 30001}]"), "# refused f:8", "30001 is taken"},
		{"{kind: Service, metadata: {name: a}, spec: {ports: [{port: 1}]}}", "# refused f:1", "it has no selector"},

		{inSpec("Deployment", "strategy: {rollingUpdate: {maxSurge: half}}"), "error f:3", "write a number or a percentage"},
		{inPod("initContainers: [{name: main, image: i}]"), "error f:6", `has a container "main" already`},
		{inPod("initContainers: [{name: i}]"), "error f:5", "needs an image"},
		{onNodes("{matchExpressions: [{key: a, operator: In}]}"), "error f:5", "the operator In needs values"},
		{withVolume("hostPath: {path: srv}", ""), "error f:5", "needs an absolute path"},
		{inContainer("volumeMounts: [{name: v, mountPath: /v}]"), "error f:6", `the pod has no volume "v"`},
		{inContainer("resources: {requests: {cpu: 2}, limits: {cpu: 1}}"), "error f:6", "above its limit"},
		{inContainer("env: [{name: A=1}]"), "error f:6", "its value goes in value"},
		{inContainer("env: [{name: A, value: a, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]"), "error f:6", "has value and valueFrom"},
		{inContainer("envFrom: [{prefix: a}]"), "error f:6", "either configMapRef or secretRef"},
		{inContainer("readinessProbe: {periodSeconds: 1}"), "error f:6", "a probe needs httpGet"},
		{inContainer("readinessProbe: {tcpSocket: {port: http}}"), "error f:6", `no port named "http"`},
		{fromResource("containerName: other, resource: limits.cpu"), "error f:6", `no container "other"`},
		{inCronJob("schedule: '0 0 3 * * *'"), "error f:1", "five fields"},
		{withService("ports: [{port: 65536}]"), "error f:8", "from 1 to 65535"},
		{withService("type: ClusterIP"), "error f:8", "it has no ports"},
		{withBudget("minAvailable: 1, maxUnavailable: 1"), "error f:8", "either minAvailable or maxUnavailable"},
		{"{kind: ConfigMap, metadata: {name: c}, data: {a/b: c}}", "error f:1", "a key may have only"},
	} {
		got := outcome(t, c.manifest)
		names := func(line string) bool {
			return strings.HasPrefix(line, c.start+": ") && strings.Contains(line, c.cause)
		}
		if !slices.ContainsFunc(strings.Split(got, "\n"), names) {
			t.Errorf("%s\nwant %q with %q, got:\n%s", c.manifest, c.start, c.cause, got)
		}
	}
}

// The encoding of a file changes neither the jobs, nor the variables, nor the lines in the report.
func TestEncodings(t *testing.T) {
	text := read(t, "testdata/pod.yaml") + "---\nkind: ConfigMap\nmetadata: {name: last}\ndata:\n  script: |\n    echo é\n    exit\n"
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(crlf)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	want := outcome(t, text)
	for name, encoded := range map[string]string{"CRLF": crlf, "BOM": "\ufeff" + text, "BOM and CRLF": "\ufeff" + crlf, "UTF-16": string(wide)} {
		if got := outcome(t, encoded); got != want {
			t.Fatalf("%s:\n%s\nwant:\n%s", name, got, want)
		}
		r, err := run(encoded)
		if err != nil {
			t.Fatal(err)
		}
		last := slices.IndexFunc(r.Variables, func(v *model.Variable) bool { return v.Path == "configmaps/last" })
		if got := r.Variables[last].Items["script"]; got != "echo é\nexit\n" {
			t.Errorf("%s: the script is %q", name, got)
		}
	}
}

// Anchors, aliases and merge keys give the same result as the manifest written out in full.
func TestAnchors(t *testing.T) {
	for _, c := range []struct{ name, short, full string }{
		{
			"scalar",
			inContainer("ports: [{containerPort: &p 81}], readinessProbe: {tcpSocket: {port: *p}}"),
			inContainer("ports: [{containerPort: 81}], readinessProbe: {tcpSocket: {port: 81}}"),
		},
		{"list", inContainer("command: &c [a, b], args: *c"), inContainer("command: [a, b], args: [a, b]")},
		{
			"map",
			inContainer("resources: {requests: &r {memory: 1Gi}, limits: *r}"),
			inContainer("resources: {requests: {memory: 1Gi}, limits: {memory: 1Gi}}"),
		},
		{
			"own key wins",
			inContainer("readinessProbe: &p {tcpSocket: {port: 1}, periodSeconds: 2}, livenessProbe: {periodSeconds: 9, <<: *p}"),
			inContainer("readinessProbe: {tcpSocket: {port: 1}, periodSeconds: 2}, livenessProbe: {periodSeconds: 9, tcpSocket: {port: 1}}"),
		},
		{"first merge wins", inContainer("<<: [{workingDir: /a}, {workingDir: /b, args: [x]}]"), inContainer("workingDir: /a, args: [x]")},
		{"merged labels", inPod("nodeSelector: {<<: {a: x, b: x}, b: z}"), inPod("nodeSelector: {a: x, b: z}")},
	} {
		if got, want := outcome(t, c.short), outcome(t, c.full); got != want || !strings.Contains(got, "\njob ") {
			t.Errorf("%s:\n%s\nwant:\n%s", c.name, got, want)
		}
	}
}
