package faults

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

var conformanceRun = flag.String("conformance", "^pass", "the lines of conformance.txt whose tests are run")

// kubeTools holds the programs and images that compat/kubernetes/build.sh builds.
var kubeTools = tier.Checkout("bin/kubernetes")

const (
	kubeModule = "../../../compat/kubernetes/"
	// permissive lets pods be privileged and mount directories of their node, as they may in Kubernetes.
	permissive = "plugin \"docker\" {\n config {\n allow_privileged = true\n volumes { enabled = true }\n }\n}\n"
)

// kubeCluster is a cluster of steppe init and join, with access control.
type kubeCluster struct{ repairs }

func newKubeCluster(t *testing.T, images []string, roles ...string) *kubeCluster {
	s := NewSite(t, Namespaces)
	c := &kubeCluster{repairs{secured: secured{Site: s}}}
	must(0, os.WriteFile(filepath.Join(s.dir, "with.hcl"), []byte("client {\n cpu_total_compute = 64000\n"+options+"}\n"+permissive), 0o600))
	c.init(s.Agent("m0", ""))
	for i, role := range roles {
		c.machine = s.Agent(fmt.Sprint("m", i+1), "")
		c.join(role)
	}
	s.Await("the cluster is complete", 2*Patience, func() error { return c.server.Nodes(1 + len(roles)) })
	for _, file := range images {
		awaitOutput(s, c.server, "localhost/", "image", "load", file)
	}
	c.server.Env = append(c.server.Env, "KUBECONFIG="+filepath.Join(s.dir, "kubeconfig"))
	must(c.server.CLI("kubeconfig", "-merge"))
	return c
}

// tool runs one of the programs that build.sh has built, beside the machines.
func (c *kubeCluster) tool(name string, args ...string) (string, error) {
	cmd := exec.Command("nsenter", append([]string{"--net=/run/netns/" + c.space("hub"), filepath.Join(kubeTools, name)}, args...)...)
	cmd.Env = slices.Concat(c.server.Env, []string{"HOME=" + c.dir, "PATH=" + kubeTools + ":" + os.Getenv("PATH"), "GOGC=400"})
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestConformance runs Kubernetes' conformance tests, each in a process of its own, and compares the verdicts with conformance.txt.
func TestConformance(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "compat/kubernetes/build.sh", kubeTools)
	c := newKubeCluster(t, must(filepath.Glob(kubeTools+"/images/*.tar")), join.Client)
	var registries string
	for _, name := range strings.Fields("gcAuthenticated promoterE2e buildImage invalid gcEtcd gc sigStorage private dockerLibrary cloudProviderGcp") {
		registries += name + "Registry: localhost/e2e\n"
	}
	must(0, os.WriteFile(c.dir+"/registries.yaml", []byte(registries), 0o600))
	c.server.Env = append(c.server.Env, "KUBE_TEST_REPO_LIST="+c.dir+"/registries.yaml")

	// These change or measure all nodes, or count the cluster's objects.
	disturbing := regexp.MustCompile(`Scheduler[A-Z]|NoExecute|complex daemon|collection of DaemonSets|concurrent watches|endpoints latency`)
	wanted := regexp.MustCompile(*conformanceRun)
	for _, alone := range []bool{false, true} {
		var running errgroup.Group
		running.SetLimit(map[bool]int{false: 16, true: 1}[alone]) // the tests mostly wait
		for i, line := range strings.Split(string(must(os.ReadFile(kubeModule+"conformance.txt"))), "\n") {
			verdict, name, isTest := strings.Cut(line, "\t")
			if isTest && wanted.MatchString(line) && disturbing.MatchString(name) == alone {
				running.Go(func() error { return c.judge(name, verdict == "pass", fmt.Sprintf("%s/line-%d.log", kubeTools, i+1)) })
			}
		}
		must(0, running.Wait())
	}
}

func (c *kubeCluster) judge(name string, want bool, log string) error {
	out, err := c.tool("e2e.test", "--provider=skeleton", "--disable-log-dump", "--dump-logs-on-failure=false", "--ginkgo.no-color", "--ginkgo.v",
		"--ginkgo.silence-skips", "--ginkgo.grace-period=10s", "--ginkgo.timeout=7m", "--ginkgo.focus="+regexp.QuoteMeta(name))
	report := c.t.Logf
	passed := err == nil && strings.Contains(out, "SUCCESS! -- 1 Passed")
	if passed != want {
		report = c.t.Errorf
	}
	report("passed = %t, want %t: %s; see %s", passed, want, name, log)
	return os.WriteFile(log, []byte(out), 0o644)
}
