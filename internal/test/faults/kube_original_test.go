package faults

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
)

var originalKinds = flag.String("kubernetes-kinds", "", "compare only the kinds that match this regular expression")

// kubeServer is Steppe's Kubernetes API, or the original.
type kubeServer struct {
	url, token string
	client     *http.Client
}

type kubeAnswer struct {
	code int
	body map[string]any
}

func (a kubeAnswer) accepted() bool { return a.code/100 == 2 }

// send returns the code 0 if there is no answer.
func (k kubeServer) send(method, path string, body any) (a kubeAnswer) {
	r := must(http.NewRequest(method, k.url+path, bytes.NewReader(must(json.Marshal(body)))))
	r.Header.Set("Content-Type", map[bool]string{false: "application/json", true: "application/merge-patch+json"}[method == http.MethodPatch])
	if k.token != "" {
		r.Header.Set("Authorization", "Bearer "+k.token)
	}
	if body == nil {
		r.Body, r.ContentLength = http.NoBody, 0
	}
	resp, err := k.client.Do(r)
	if err != nil {
		return kubeAnswer{body: map[string]any{"message": err.Error()}}
	}
	defer resp.Body.Close()
	a.code = resp.StatusCode
	_ = json.Unmarshal(must(io.ReadAll(resp.Body)), &a.body) // some answers are text
	return a
}

// startOriginal runs kube-apiserver and etcd on an agent's machine, without controllers or nodes.
func startOriginal(s *Site, a *Agent) kubeServer {
	const server = "kubernetes-server=1.34.3"
	installed := tier.Cache(s.t, server)
	if _, err := os.Stat(installed + "/bin/kube-apiserver"); err != nil {
		tier.Run(s.t, "micromamba", "create", "-q", "-y", "-p", installed, "-c", "conda-forge", server, "etcd")
	}
	dir := s.t.TempDir()
	k := kubeServer{url: "https://" + a.Addr + ":6443", token: "original"}
	run := func(script string) {
		cmd := exec.Command("nsenter", "--net=/run/netns/"+s.space(a.Name), "sh", "-ec", script, installed+"/bin", a.Addr)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(0, cmd.Start())
		s.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	}
	run(`exec "$0/etcd" --data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1`)
	run(`openssl genrsa -out key 2048; echo original,admin,1,system:masters >tokens
exec "$0/kube-apiserver" --etcd-servers http://127.0.0.1:2379 --advertise-address "$1" --endpoint-reconciler-type none --cert-dir . --token-auth-file tokens \
  --authorization-mode RBAC --allow-privileged --service-cluster-ip-range 10.96.0.0/16 --service-account-key-file key \
  --service-account-signing-key-file key --service-account-issuer https://kubernetes.default.svc >api.log 2>&1`)
	s.Await("kube-apiserver is ready", 10*Patience, func() error {
		roots := x509.NewCertPool()
		pem, _ := os.ReadFile(filepath.Join(dir, "apiserver.crt")) // it is made at the start
		roots.AppendCertsFromPEM(pem)
		k.client = &http.Client{Transport: &http.Transport{DialContext: s.dial, TLSClientConfig: &tls.Config{RootCAs: roots}}}
		answer := k.send(http.MethodGet, "/readyz", nil)
		return errorIf(!answer.accepted(), fmt.Sprint(answer))
	})
	return k
}

// comparison sends the same requests to both servers.
type comparison struct {
	t                *testing.T
	original, steppe kubeServer
	// found has an example of each difference, by its class and its field.
	found          map[string]string
	objects, equal int
}

// TestKubernetesOriginal writes, reads and changes every field of the kinds in bases.yaml, in Steppe and in kube-apiserver. The
// objects are made from the latter's schema. All differences must be in differences.txt, which explains their classes.
func TestKubernetesOriginal(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := NewSite(t, Namespaces)
	a := s.Agent("n1", bothRoles)
	a.Start()
	t.Cleanup(a.PowerOff)
	c := &comparison{t: t, original: startOriginal(s, a), found: map[string]string{}}
	c.steppe = kubeServer{url: a.URL(), client: &http.Client{Transport: &http.Transport{DialContext: s.dial}}}
	s.Await("the network is on", 2*Patience, func() error { _, err := a.CLI("network", "enable", "-range", networkRange); return err })
	for _, name := range []string{"default", "a"} { // no controller makes them
		c.original.send(http.MethodPost, "/api/v1/namespaces/default/serviceaccounts", map[string]any{"metadata": map[string]any{"name": name}})
	}
	var bases []map[string]any
	must(0, yaml.Unmarshal(must(os.ReadFile("testdata/original/bases.yaml")), &bases))
	for _, base := range bases {
		if regexp.MustCompile(*originalKinds).MatchString(base["kind"].(string)) {
			c.compareKind(base)
		}
	}
	t.Logf("%d objects, of which %d have met no difference", c.objects, c.equal)
	c.judge(string(must(os.ReadFile("testdata/original/differences.txt"))))
}

// judge compares what was found with the list, in which * stands for any text.
func (c *comparison) judge(list string) {
	unlisted := maps.Clone(c.found)
	for line := range strings.Lines(list) {
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(line), `\*`, ".*") + "$")
		maps.DeleteFunc(unlisted, func(key, _ string) bool { return pattern.MatchString(key) })
		if *originalKinds == "" && !seq.Any(maps.Keys(c.found), pattern.MatchString) {
			c.t.Errorf("no longer a difference: %s", line)
		}
	}
	for _, key := range seq.SortedKeys(unlisted) {
		c.t.Errorf("%s: %.300s", key, unlisted[key])
	}
}

// describe returns where the objects of a kind are, and their schema.
func (c *comparison) describe(apiVersion, kind string) (collection string, all schemas, own *openAPISchema) {
	prefix := "/apis/" + apiVersion
	if apiVersion == "v1" {
		prefix = "/api/v1"
	}
	var document struct {
		Components struct{ Schemas schemas }
		Resources  []struct {
			Name, Kind string
			Namespaced bool
		}
	}
	for _, path := range []string{prefix, "/openapi/v3" + prefix} {
		must(0, json.Unmarshal(must(json.Marshal(c.original.send(http.MethodGet, path, nil).body)), &document))
	}
	for _, r := range document.Resources {
		if r.Kind == kind && !strings.Contains(r.Name, "/") {
			collection = prefix + map[bool]string{true: "/namespaces/default/", false: "/"}[r.Namespaced] + r.Name
		}
	}
	all = document.Components.Schemas
	return collection, all, seq.Find(maps.Values(all), func(s *openAPISchema) bool { return len(s.Kinds) == 1 && s.Kinds[0].Kind == kind })
}

var (
	// notVaried leaves out metadata, what servers write, and the parts of a pod that the kinds Pod and Deployment cover.
	notVaried = regexp.MustCompile(`^\w+\.(apiVersion|kind|metadata)$|\.status$|\.metadata\.(managedFields|ownerReferences|finalizers|uid|selfLink)|` +
		`\.metadata\.(generat|deletion|creation|resourceVersion|namespace)|\.(ephemeral|init)Containers\[\]\.\w+(\[\])?\.|Containers\[\]\.(args|command)`)
	templateOfOthers = regexp.MustCompile(`^(Replica|Stateful|Daemon|Job|CronJob).*\.template\.spec\.`)
	// chosen matches what each server chooses for itself.
	chosen = regexp.MustCompile(`^\w+\.status|^\w+\.metadata\.(uid|resourceVersion|creationTimestamp|managedFields|generation)|` +
		`controller-uid$|\.(clusterIPs?(\[\])?|nodePort|healthCheckNodePort)$|/revision$`)
)

func named(object any, name string) map[string]any {
	o := maps.Clone(object.(map[string]any))
	o["metadata"] = map[string]any{"name": name}
	return o
}

func (c *comparison) compareKind(base map[string]any) {
	kind := base["kind"].(string)
	collection, all, own := c.describe(base["apiVersion"].(string), kind)
	skip := func(path string) bool {
		return notVaried.MatchString(path) || templateOfOthers.MatchString(path) && !strings.HasSuffix(path, ".spec.restartPolicy")
	}
	var valid []variant
	for _, v := range append([]variant{{path: kind, object: base}}, all.variants(own, base, kind, skip)...) {
		differs, accepted := c.compareNew(collection, kind, v)
		c.objects++
		if !differs {
			c.equal++
		}
		if accepted {
			valid = append(valid, v)
		}
	}
	for _, k := range []kubeServer{c.original, c.steppe} {
		if answer := k.send(http.MethodPost, collection, named(base, "base")); !answer.accepted() {
			c.t.Fatalf("%s refuses the %s: %v", k.url, kind, answer.body["message"])
		}
		defer k.send(http.MethodDelete, collection+"/base", nil)
	}
	for _, v := range valid {
		path, patch := collection+"/base?dryRun=All", named(v.object, "base")
		c.compareVerdicts("change-", v, c.original.send(http.MethodPatch, path, patch), c.steppe.send(http.MethodPatch, path, patch))
	}
}

// compareNew creates an object, and reads it back if both servers have accepted it.
func (c *comparison) compareNew(collection, kind string, v variant) (differs, accepted bool) {
	name := fmt.Sprint("o", c.objects)
	var answers [2]kubeAnswer
	fields := [2]map[string]string{{}, {}}
	for i, k := range []kubeServer{c.original, c.steppe} {
		if answers[i] = k.send(http.MethodPost, collection+"?fieldValidation=Strict", named(v.object, name)); answers[i].accepted() {
			flatten(fields[i], kind, k.send(http.MethodGet, collection+"/"+name, nil).body)
			k.send(http.MethodDelete, collection+"/"+name+"?gracePeriodSeconds=0&propagationPolicy=Background", nil)
		}
	}
	if differs = c.compareVerdicts("", v, answers[0], answers[1]); differs || !answers[0].accepted() {
		return differs, false
	}
	for _, path := range slices.Concat(seq.SortedKeys(fields[0]), seq.SortedKeys(fields[1])) {
		if fields[0][path] != fields[1][path] && !chosen.MatchString(path) {
			c.note("reads", path, v, fmt.Sprintf("%q, and not %q", fields[1][path], fields[0][path]))
			differs = true
		}
	}
	return differs, true
}

func (c *comparison) compareVerdicts(prefix string, v variant, original, steppe kubeAnswer) (differs bool) {
	switch {
	case steppe.code == 0 || steppe.code >= http.StatusInternalServerError:
		c.note(prefix+"fails", v.path, v, steppe.body["message"])
	case original.accepted() == steppe.accepted():
		return false
	case steppe.accepted():
		c.note(prefix+"admits", v.path, v, original.body["message"])
	case steppe.code == http.StatusForbidden:
		c.note(prefix+"lacks", v.path, v, steppe.body["message"])
	default:
		c.note(prefix+"refuses", v.path, v, steppe.body["message"])
	}
	return true
}

func (c *comparison) note(class, path string, v variant, what any) {
	path = strings.Replace(path, "Deployment.spec.template.spec.", "template.", 1)
	if key := class + " " + path; c.found[key] == "" {
		c.found[key] = fmt.Sprintf("with %v: %v", v.value, what)
	}
}
