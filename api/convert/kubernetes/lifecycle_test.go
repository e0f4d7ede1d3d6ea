package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
)

func latePod(t *testing.T, inPod, inContainer, more string) string {
	text := fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: i, %s}], %s}}\n%s", inContainer, inPod, more)
	return strings.Join(strings.Fields(outcomeWith(t, text, convert.Options{InCluster: true})), " ")
}

func TestLatePods(t *testing.T) {
	const volume, mounted = "volumes: [{name: v, emptyDir: {}}]", "volumeMounts: [{name: v, mountPath: /v, subPathExpr: $(A)/b}], "
	for _, c := range []struct{ inPod, inContainer, want string }{
		{"", "", `max_delay = "5m0s"`},
		{"", "lifecycle: {postStart: {sleep: {seconds: 2}}}", `post_start { sleep = "2s" }`},
		{"", "lifecycle: {postStart: {sleep: {seconds: 2}}}}, {name: d, image: i", `"steppe.ordered" = "true"`},
		{"", "lifecycle: {preStop: {exec: {command: [sleep, '5']}}}", `shutdown_delay = "5s" kill_timeout = "25s"`},
		{"", "lifecycle: {preStop: {httpGet: {port: 80, path: x, host: 192.0.2.1}}}", `pre_stop { port = "80" path = "/x" host = "192.0.2.1" }`},
		{"", "lifecycle: {preStop: {httpGet: {port: 80, host: example.com}}}", "a hook's request goes to the pod or to an IP address"},
		{"", "startupProbe: {tcpSocket: {port: 80}, initialDelaySeconds: 4}", `failures_before_critical = 3 initial_delay = "4s"`},
		{"restartPolicy: Never", "}, {name: d, image: i", "fails_alone = true"},
		{"hostUsers: false", "", "userns = true"},
		{"shareProcessNamespace: true", "", `pid_mode = "task:processes_"`},
		{"securityContext: {seLinuxOptions: {level: s0}}", "", "seLinuxOptions: it has no effect"},
		{"securityContext: {sysctls: [{name: a-}, {name: kernel.shmmax}, {name: b..}]}", "", `Invalid value: "a-", Invalid value: "b..":`},
		{"dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.1]}", "", "direct = true"},
		{"volumes: [{name: v, emptyDir: {medium: Memory}}]", "volumeMounts: [{name: v, mountPath: /v}], resources: {limits: {memory: 1G}}",
			"memory = 1000000000"},
		{"volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: 8G}}]", "volumeMounts: [{name: v, mountPath: /v}], resources: {limits: {memory: 1G}}",
			"memory = 1000000000"},
		{volume, mounted + "env: [{name: A, value: a}]", `path = "a/b"`},
		{volume, mounted + "env: [{name: A, value: ..}]", `STEPPE_SUBPATH_0={{ localPath (print ".." "/b") | toJSON }}`},
		{volume, mounted, "names a variable that the container does not have"},
	} {
		if got := latePod(t, c.inPod, c.inContainer, ""); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: got %s, want %s", c.inPod, c.inContainer, got, c.want)
		}
	}
}

func TestKeysAreNotInTheLateJob(t *testing.T) {
	job := func(args, store string) string {
		_, text, _ := strings.Cut(latePod(t,
			"volumes: [{name: v, projected: {sources: [{configMap: {name: m}}, {configMap: {name: m, optional: true, items: [{key: B, path: x}]}}]}}]",
			"volumeMounts: [{name: v, mountPath: /v}], envFrom: [{configMapRef: {name: m}}], args: ["+args+"], "+
				"env: [{name: O, valueFrom: {configMapKeyRef: {name: m, key: B, optional: true}}}]", store), `job "p" {`)
		return text
	}
	const store = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: m}, %s}"
	want := job("", "")
	for _, data := range []string{"", "data: {A: a}", "data: {B: b}, binaryData: {C: /wA=}"} {
		if got := job("", fmt.Sprintf(store, data)); got != want || got == "" {
			t.Errorf("with %s: got %s, want %s", data, got, want)
		}
	}
	if got, want := job("$(A), $(O), $(date)", fmt.Sprintf(store, "data: {A: a}")), `["$${A}", "$(O)", "$(date)"]`; !strings.Contains(got, want) {
		t.Errorf("got %s, want the arguments %s", got, want)
	}
}

func TestLatestWithoutAPolicyIsWarnedOf(t *testing.T) {
	for image, want := range map[string]bool{`"i"`: true, `"i:latest"`: true, `"i:1"`: false, `"localhost/i"`: false, `"i","imagePullPolicy":"Always"`: false} {
		manifest := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"},"spec":{"containers":[{"name":"c","image":` + image + `}]}}`
		edit := &Edit{Kind: "Pod", Name: "p", Manifest: []byte(manifest), Items: func(string) map[string]string { return nil }}
		out, err := edit.Convert(convert.Options{Namespace: "default", InCluster: true})
		if err != nil || strings.Contains(fmt.Sprint(out.Warnings), "latest is pulled") != want {
			t.Errorf("%s: got %+v and %v, want a warning: %v", image, out, err, want)
		}
	}
}
