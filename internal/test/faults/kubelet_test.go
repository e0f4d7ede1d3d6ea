package faults

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

const monitoredManifests = `{apiVersion: v1, kind: ServiceAccount, metadata: {name: prometheus}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: scrape}, rules: [{apiGroups: [""], resources: [nodes/metrics], verbs: [get]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: scrape},
 roleRef: {kind: ClusterRole, name: scrape}, subjects: [{kind: ServiceAccount, name: prometheus, namespace: default}]}
---
{apiVersion: v1, kind: Pod, metadata: {name: once}, spec: {restartPolicy: Never, containers: [{name: main, image: "` + webImage + `",
  command: [web], env: [MARK, {name: GREETING, value: "one\ntwo\n"}]}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - {name: main, image: "` + webImage + `", command: [web, "80"], env: [MARK, {name: GREETING, value: "hello\n"}],
           volumeMounts: [{name: data, mountPath: /data}]}
`

// TestKubeletMonitoring looks for a pod's metrics and logs where Prometheus and Fluent Bit do.
func TestKubeletMonitoring(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := &shop{Site: NewSite(t, Namespaces)}
	const settings = " kubelet_metrics = true\n kubelet_logs = true\n"
	server := s.Agent("n1", "server {\n enabled = true\n bootstrap_expect = 1\n}\n")
	node := s.Agent("n2", fmt.Sprintf("client {\n enabled = true\n servers = [%q]\n%s%s}\n", subnet+"11", settings, options))
	node.VarLog = t.TempDir()
	s.nodes = []*Agent{server, node}
	server.Start()
	node.Start()
	program, file := buildGuest(t, "web"), filepath.Join(s.dir, "db.yaml")
	s.must(WriteImage(program+".tar", webImage, program))
	s.must(os.WriteFile(file, []byte(strings.ReplaceAll(monitoredManifests, "MARK", fmt.Sprintf("{name: %s, value: %q}", Mark, s.tag))), 0o644))
	awaitOutput(s.Site, server, "", "operator", "feature", "activate")
	awaitOutput(s.Site, server, webImage, "image", "load", program+".tar")
	s.cli("apply", file)

	client := &http.Client{Transport: &http.Transport{DialContext: s.dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	expect := func(method, url, token, body string, patterns ...string) (found string) {
		t.Helper()
		s.Await(url, Patience, func() error {
			r := must(http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body)))
			r.Header.Set("Content-Type", "application/json")
			if token != "" {
				r.Header.Set("Authorization", "Bearer "+token)
			}
			resp, err := client.Do(r)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body) // a short one does not match
			for _, pattern := range patterns {
				match := regexp.MustCompile(pattern).FindStringSubmatch(resp.Status + "\n" + string(text))
				if match == nil {
					return fmt.Errorf("no %s in %s %s", pattern, resp.Status, text)
				}
				found = match[len(match)-1]
			}
			return nil
		})
		return found
	}
	tokenOf := func(account string) string {
		return expect("POST", server.URL()+"/api/v1/namespaces/default/serviceaccounts/"+account+"/token", "", "{}", `"token":"(.+?)"`)
	}
	kubelet, proxy, scraper := "https://"+node.Addr+":10250", server.URL()+"/api/v1/nodes/n2/proxy", tokenOf("prometheus")
	const container = `\{container="main",.*image="localhost/web.*namespace="default",pod="db-0"\} [1-9]`
	cadvisor := []string{"container_memory_working_set_bytes" + container, `container_cpu_usage_seconds_total\{container="main"`,
		`container_network_receive_bytes_total\{container="",.*interface="eth0".*pod="db-0"\} \d`}
	expect("GET", kubelet+"/metrics/cadvisor", scraper, "", cadvisor...)
	expect("GET", proxy+"/metrics/cadvisor", "", "", cadvisor...)
	expect("GET", kubelet+"/metrics", scraper, "", "kubelet_running_pods 1",
		`kubelet_volume_stats_capacity_bytes\{namespace="default",persistentvolumeclaim="data-db-0"\} [1-9]`)
	expect("GET", kubelet+"/metrics/probes", scraper, "", "^200")
	expect("GET", kubelet+"/pods", scraper, "", "^404")
	expect("GET", kubelet+"/metrics/cadvisor", tokenOf("default"), "", `^403.*\n.*nodes/metrics[^\n]*\n$`)
	expect("GET", proxy+"/metrics/cadvisor", scraper, "", "^403")
	expect("GET", server.URL()+"/metrics", scraper, "", "kubernetes_build_info")
	expect("GET", server.URL()+"/api/v1/nodes/n2", "", "", `"kubeletEndpoint":\{"Port":10250`)

	uid := expect("GET", server.URL()+"/api/v1/namespaces/default/pods/db-0", "", "", `"metadata":\{[^{]*?"uid":"(.+?)"`)
	s.Await("the pod's log is there", Patience, func() error {
		if text, err := os.ReadFile(node.VarLog + "/pods/default_db-0_" + uid + "/main/0.log"); !strings.HasSuffix(string(text), "Z stdout F hello\n") {
			return fmt.Errorf("got %q, %v", text, err)
		}
		return nil
	})

	t.Log("the logs of a pod that has ended outlast its files")
	once := server.URL() + "/api/v1/namespaces/default/pods/once"
	expect("GET", once, "", "", `"phase":"Succeeded"`)
	s.Await("the files are gone", Patience, func() error {
		expect("GET", node.URL()+"/v1/client/gc", "", "", "^200")
		if left := must(filepath.Glob(node.VarLog + "/pods/*_once_*")); left != nil || len(must(filepath.Glob(node.DataDir+"/alloc/*-*"))) > 1 {
			return fmt.Errorf("got %q", left)
		}
		return nil
	})
	for query, want := range map[string]string{"": "one\ntwo\n", "tailLines=1": "two\n", "tailLines=0": "", "follow=true&limitBytes=2": "on"} {
		expect("GET", once+"/log?"+query, "", "", "^200 OK\n"+want+"$")
	}

	node.Signal(syscall.SIGTERM)
	s.must(os.WriteFile(node.conf, []byte(strings.Replace(string(must(os.ReadFile(node.conf))), settings, "", 1)), 0o600))
	node.Start()
	expect("GET", server.URL()+"/api/v1/nodes/n2", "", "", `"kubeletEndpoint":\{"Port":0`)
	if left := must(filepath.Glob(node.VarLog + "/*/*")); left != nil {
		t.Errorf("without kubelet_logs, %q are left", left)
	}
}
