package kubernetes

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

var update = flag.Bool("update", false, "write the golden files anew")

func run(text string) (*convert.Result, error) {
	return Convert([]convert.Source{{Name: "f", Data: []byte(text)}}, convert.Options{})
}

func read(t testing.TB, file string) string {
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// outcome is the error, or the report and the job files, which must be valid.
func outcome(t *testing.T, text string) string {
	t.Helper()
	return outcomeWith(t, text, convert.Options{})
}

func outcomeWith(t *testing.T, text string, o convert.Options) string {
	t.Helper()
	r, err := Convert([]convert.Source{{Name: "f", Data: []byte(text)}}, o)
	if err != nil {
		return "error " + err.Error()
	}
	var out strings.Builder
	for _, n := range r.Notes {
		fmt.Fprintf(&out, "# %s %s: %s\n", n.Verdict, n.Place, n.Text)
	}
	for _, j := range r.Jobs {
		f, err := jobspec.Parse(j.ID+".hcl", j.HCL, jobspec.Options{})
		if err != nil {
			t.Fatalf("%v\n%s", err, j.HCL)
		}
		f.Job.Canonicalize()
		f.Job.NodePool, f.Job.Datacenters = model.DefaultNodePool, []string{"*"}
		if problems := rules.Problems(f.Job); len(problems) > 0 {
			t.Errorf("%v\n%s", problems, j.HCL)
		}
		fmt.Fprintf(&out, "\n%s", j.HCL)
	}
	return out.String()
}

func TestGolden(t *testing.T) {
	for _, name := range []string{"nginx", "pod", "services", "batch", "autoscaler"} {
		got, golden := outcome(t, read(t, "testdata/"+name+".yaml")), "testdata/"+name+".golden"
		if *update {
			if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got != read(t, golden) || strings.Contains(got, "hunter2") {
			t.Errorf("%s differs (-update writes it), or holds a secret:\n%s", golden, got)
		}
	}
}

func TestShop(t *testing.T) {
	files, _ := filepath.Glob("../../../examples/shop/kubernetes/*.yaml")
	text := ""
	for _, file := range files {
		text += "---\n" + read(t, file)
	}
	if got := outcome(t, text); strings.Count(got, "\njob ") != 4 || strings.Contains(got, "# refused") || !strings.Contains(got, model.AccessSingleWriter) {
		t.Error(got)
	}
}

func TestVariables(t *testing.T) {
	r, err := run(read(t, "testdata/pod.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	settings, login := r.Variables[0].Items, r.Variables[1].Items
	if settings["blob"] != "/wD+" || login["user"] != "ann" || login["password"] != "hunter2 \"${a}\" #\n$(b)" || fmt.Sprint(r.Namespaces) != "[lab]" {
		t.Errorf("%q, %q, %q", settings, login, r.Namespaces)
	}
}

// workloadOf has more of the workload in line 3, of its pod in line 5, and of its container in line 6.
func workloadOf(kind, spec, pod, container string) string {
	return fmt.Sprintf(`kind: %s
metadata: {name: web}
spec: {%s
  template: {metadata: {labels: {app: web}},
    spec: {%s
      containers: [{name: main, image: redis, %s}]}}}
---
`, kind, spec, pod, container)
}

func TestOutcomes(t *testing.T) {
	spec := func(text string) string { return workloadOf("Deployment", text+",", "", "") }
	pod := func(text string) string { return workloadOf("Deployment", "", text+",", "") }
	container := func(text string) string { return workloadOf("Deployment", "", "", text) }
	volume := func(text, mounts string) string {
		return workloadOf("Deployment", "", "volumes: [{name: v, "+text+"}],", "volumeMounts: [{name: v, mountPath: /v}, "+mounts+"]")
	}
	service := func(text string) string {
		return container("") + "{kind: Service, metadata: {name: web}, spec: {" + text + "}}"
	}
	avoid := func(app string) string {
		return pod("affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: " +
			"kubernetes.io/hostname, labelSelector: {matchLabels: {app: " + app + "}}}]}}")
	}
	for _, c := range [][2]string{
		{workloadOf("Deploymnet", "", "", ""), `refused f:1: Deploymnet web: unknown kind "Deploymnet": did you mean "Deployment"?`},
		{"{apiVersion: serving.knative.dev/v1, kind: Service}", "needs its controller"},
		{"kind: GRPCRoute", "refused f:1: GRPCRoute: only Ingress and HTTPRoute"},
		{"{kind: PersistentVolume, spec: {hostPath: {path: /mnt}}}", `differs f:1: PersistentVolume: its claim gets a new directory`},
		{"{kind: PersistentVolume, spec: {iscsi: {lun: 0}}}", "refused"},
		{"{kind: NetworkPolicy, spec: {egress: [{}], ingress: [{ports: [{port: 1}]}]}}", "differs"},
		{"{kind: NetworkPolicy, spec: {policyTypes: [Egress], ingress: [{}]}}", "refused"},
		{"{kind: NetworkPolicy, spec: {ingress: [{from: [{podSelector: {}}]}]}}", "refused"},
		{"{kind: NetworkPolicy, spec: {podSelector: {}}}", "refused"},
		{"{kind: Kustomization, resources: []}", "not mapped"},
		{"{kind: Kustomization, resources: [../base]}", "refused"},
		{"{kind: Kustomization, namePrefix: a}", "refused"},
		{container("imagePullPolicy: Always"), "force_pull = true"},
		{container("tty: true, terminationMessagePath: /t"), `tty = true termination_log = "/t"`},
		{container("}, {name: other, image: redis"), `ipc_mode = "group"`},
		{"kind: RoleBinding", "differs f:1: RoleBinding: no job file stands for it"},
		{"{kind: NetworkPolicy, spec: {ingress: [{ports: [{port: 1}]}, {from: [{podSelector: {}}]}]}}", "differs"},
		{"{kind: NetworkPolicy, spec: {ingress: [{ports: [{port: 1}]}, {from: [{ipBlock: {cidr: 10.0.0.0/8}}]}]}}", "refused"},
		{"{kind: PodDisruptionBudget, metadata: {name: a}, spec: {maxUnavailable: 1, selector: {matchLabels: {a: b}}}}",
			"differs f:1: PodDisruptionBudget a: selector"},
		{container("livenessProbe: {tcpSocket: {port: 6379}, initialDelaySeconds: 60}"),
			`service { name = "web" port = "6379" } service { name = "web-liveness" headless = true ` +
				`on_update = "ignore" check { name = "main-live" type = "tcp" port = "6379"`},
		{strings.Replace(container("imagePullPolicy: Always"), "redis", "'redis:7'", 1), "force_pull = true"},
		{service("selector: {app: web}, ports: [{port: 1}], externalTrafficPolicy: Local"), "differs f:8: Service web: externalTrafficPolicy"},
		{service("selector: {app: web}, ports: [{port: 1}], sessionAffinity: ClientIP"), "differs f:8: Service web: sessionAffinity"},
		{service("selector: {statefulset.kubernetes.io/pod-name: web-0}"), "connect to web-0"},
		{"just text", "error f:1: the document has no kind"},
		{"kind: Pod\nmetadata:\nname: a", `metadata.name is missing; line 3 has the unknown field "name"`},
		{container("") + container(""), "error f:8: Deployment web: f:1 has a Deployment of this name already"},
		{`{"kind": "ConfigMapList", "items": [{"metadata": {"name": "a"}, "data": {"k": "v"}}]}`, `variable "configmaps/a"`},
		{"kind: Secret\nmetadata: {name: a}\ndata:\n  k: hunter2!", "error f:4: Secret a: data.k is not base64: encode it, or write it under stringData"},
		{"{kind: Pod, metadata: {name: a, annotations: {helm.sh/hook: test}}}", "not mapped f:1: Pod a: Helm"},
		{spec("replica: 2"), `refused f:3: Deployment web: unknown field "replica" in spec: did you mean "replicas"?`},
		{spec("replicas: -1"), "error f:3: Deployment web: replicas must be a whole number"},
		{spec("replicas: {{ .Values.n }}"), "helm template"},
		{spec("replicas: 0"), "count = 0"},
		{spec("replicas: 10"), "max_parallel = 2"},
		{spec("replicas: 10, strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 25%}}"), "canary = 3"},
		{spec("selector: {matchLabels: {app: other}}"), "error f:3: Deployment web: the selector does not match"},
		{workloadOf("DaemonSet", "replicas: 2,", "", ""), "a DaemonSet has no field replicas"},
		{workloadOf("DaemonSet", "", "hostNetwork: true,", "ports: [{containerPort: 53}]"), `mode = "host" port "node_53" { static = 53 }`},
		{workloadOf("Job", "completions: 3,", "", ""), "completion { parallelism = 1 fail_after = 1 }"},
		{avoid("web"), `"distinct_hosts"`},
		{avoid("db"), "refused f:5: Deployment web: podAntiAffinity"},
		{container(""), `name = "web" port = "6379"`},
		{container("ports: {containerPort: 80}"), "error f:6: Deployment web: ports must be a list"},
		{container("resources: {limits: {memory: 1GB}}"), `error f:6: Deployment web: memory is "1GB"`},
		{container("resources: {limits: {memory: 129e6, cpu: 1.1, nvidia.com/gpu: 2}}"),
			`cpu = 1100 cpu_limit = 1.1 memory = 124 device "nvidia/gpu" { count = 2 }`},
		{container("resources: {limits: {example.org/radio: 3}}"), `device "example.org/radio" { count = 3 }`},
		{container("resources: {limits: {kubernetes.io/bandwidth: 3}}"), "nodes have no resource"},
		{volume("hostPath: {path: /var/lib/kubelet/device-plugins/}", ""), `plugin "kubelet" {}`},
		{container("lifecycle: {preStop: {tcpSocket: {port: 80}}}"), "refused f:6: Deployment web: tcpSocket"},
		{container("env: [{name: A, value: x}" + strings.Repeat(", {name: A, value: $(A)$(A)}", 60) + "]"), "makes the value longer"},
		{volume("iscsi: {lun: 0}", ""), "refused f:5: Deployment web: iscsi"},
		{volume("secret: {secretName: tls}", ""), "steppe var put secrets/tls KEY=VALUE"},
		{volume("hostPath: {path: /srv}", ""), `volumes = ["/srv:/v"]`},
		{"{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {volumes: [{name: m, emptyDir: {medium: Memory, sizeLimit: 1Gi}}], containers: [" +
			"{name: a, image: a, volumeMounts: [{name: m, mountPath: /dev/shm}]}, {name: b, image: a, volumeMounts: [{name: m, mountPath: /dev/shm}]}]}}",
			"shm_size = 1073741824"},
		{volume("emptyDir: {}", "{name: v, mountPath: /w, subPath: ../x}"), "stay inside the volume"},
		{service("selector: {app: other}, ports: [{port: 1}]"), "differs f:8: Service web: selector: it matches no pod"},
		{service("selector: {app: other}, ports: [{port: 1}]"), `name = "web-pods"`},
		{service("selector: {app: web}, ports: [{port: 80, targetPort: http}]"), `differs f:8: Service web: targetPort: no container has a port named "http"`},
		{service("selector: {app: web}, type: LoadBalancer, ports: [{port: 80, targetPort: 81}]"), "virtual_port = 80 node_port = 80"},
	} {
		if got := outcome(t, c[0]); !strings.Contains(strings.Join(strings.Fields(got), " "), c[1]) {
			t.Errorf("%s\nwant %s, got:\n%s", c[0], c[1], got)
		}
	}
}

// The pods of StatefulSets under one headless Service keep their own names.
func TestSharedHeadlessService(t *testing.T) {
	text := "{kind: Service, metadata: {name: kv}, spec: {clusterIP: None, selector: {app: web}, ports: [{port: 6379}]}}\n---\n"
	for _, name := range []string{"kv-master", "kv-replica"} {
		text += strings.Replace(workloadOf("StatefulSet", "serviceName: kv,", "", ""), "name: web", "name: "+name, 1)
	}
	got := outcome(t, text)
	if strings.Contains(got, "# refused") || strings.Contains(got, "host-kv") || !strings.Contains(got, `"kv-master-${NOMAD_ALLOC_INDEX}.kv"`) ||
		!strings.Contains(got, `"kv-replica-${NOMAD_ALLOC_INDEX}.kv"`) {
		t.Error(got)
	}
}

// A line that is missing, empty or wrongly indented gives a result or an error with its place.
func TestDamagedLines(t *testing.T) {
	for _, name := range []string{"pod", "services", "batch", "autoscaler"} {
		lines := strings.SplitAfter(read(t, "testdata/"+name+".yaml"), "\n")
		for i, line := range lines {
			key, _, _ := strings.Cut(line, ":")
			for _, damaged := range []string{"", key + ":\n", key + ": [~]\n", strings.TrimPrefix(line, "  ")} {
				_, err := run(strings.Join(lines[:i], "") + damaged + strings.Join(lines[i+1:], ""))
				if err != nil && (!strings.HasPrefix(err.Error(), "f:") || strings.Contains(err.Error(), "hunter2")) {
					t.Errorf("%s:%d as %q: %v", name, i+1, damaged, err)
				}
			}
		}
	}
}

func BenchmarkThousandDocuments(b *testing.B) {
	var text strings.Builder
	for i := range 1000 {
		text.WriteString(strings.ReplaceAll(read(b, "testdata/nginx.yaml"), "nginx", fmt.Sprint("app", i)) + "---\n")
	}
	for b.Loop() {
		if r, err := run(text.String()); err != nil || len(r.Jobs) != 1000 {
			b.Fatal(err)
		}
	}
}
