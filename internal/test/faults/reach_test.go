package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
)

// reachJob has an ID, a namespace, a type, and further blocks of its group.
const reachJob = `job %q {
  namespace = %q
  type = %q
  group "g" {
    %s
    task "t" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["80"]
      }
      env = { MARK }
      resources {
        cpu = 20
        memory = 32
      }
    }
  }
}`

const reachPod = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: pod},
  spec: {selector: {matchLabels: {app: pod}}, template: {metadata: {labels: {app: pod}},
  spec: {containers: [{name: c, image: "` + webImage + `", command: [web, "80"], env: [{name: %s, value: %s}]}]}}}}`

// The callers. Those in containers are jobs with an instance on every node.
const (
	byProject   = "partner"
	byNamespace = "colleague"
	byOther     = "stranger"
	byMonitor   = "monitor"
	byMachine   = "a machine"
	byOutsider  = "an outsider"
)

var callerNamespaces = map[string]string{byProject: "default", byNamespace: "default", byOther: "other", byMonitor: "monitoring"}

// admitted is the manual's table, for a target in the namespace default.
var admitted = map[reach.Scope][]string{
	reach.App:       {byMonitor},
	reach.Namespace: {byMonitor, byProject, byNamespace, byMachine},
	reach.Cluster:   {byMonitor, byProject, byNamespace, byMachine, byOther},
	reach.Everybody: {byMonitor, byProject, byNamespace, byMachine, byOther, byOutsider},
}

// TestWhoReachesWhat compares what ps says with packets, for each way to run something and each kind of caller.
func TestWhoReachesWhat(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newClosedShop(t, OnlyIPv4)
	s.addAddress("hub", "br0", subnet6+"1", "")
	s.addAddress("hub", "br0", "192.0.2.80", "")
	s.nodes = s.nodes[:2]
	for i, a := range s.nodes {
		s.GiveIPv6(a)
		a.Configure(fmt.Sprintf("server {\n enabled = %t\n bootstrap_expect = %d\n}\n"+
			"client {\n enabled = true\n servers = [%q]\n metadata_ranges = [%q]\n%s}\n",
			i == 0, 1-i, s.machine(11), "192.0.2.0/24", options))
	}
	s.open()
	s.cli("network", "enable", "-range", networkRange)
	s.runEveryKind()
	want := map[string]string{
		"job": "namespace; everybody: 8081", "balanced": "namespace; everybody: 8082", "container": "namespace; everybody: ANY", "code": "namespace",
		"db": "app", "front": "app; everybody: 8083", "edge": "app", "swarm": "app; everybody: 8084", "pod": "cluster",
	}
	s.agreesWithPackets(want)

	t.Log("bare names, and the metadata")
	s.checkNames()
	s.checkMetadata()
	s.prints(false, "explain other/stranger job:80", "no rule matches in namespace/default", `namespace = "other"`, `job = "\*"`)
	s.prints(false, "explain colleague db:80", "put both services on one network")

	s.prints(false, "explain colleague 192.0.2.80:80", "-cloud-metadata default")
	s.checkAnnounced()

	t.Log("after a restore and a reboot")
	snapshot := filepath.Join(s.dir, "snapshot")
	s.cli("operator", "snapshot", "save", snapshot)
	s.cli("namespace", "apply", "-open", "default")
	s.reachedBy(byOther, s.nodes[1], []string{"job.default.svc:80"}, "job.default.svc:80")
	s.cli("operator", "snapshot", "restore", "-yes", snapshot)
	s.PowerFails()
	for _, a := range s.nodes {
		a.Start()
	}
	s.complete()
	s.agreesWithPackets(want)

	t.Log("after a reboot without the server")
	s.nodes[0].Signal(syscall.SIGTERM)
	s.nodes[1].PowerOff()
	s.nodes[1].Start()
	s.Await("a closed project runs, and reaches its own", Patience, func() error {
		var answers map[string]int
		err := s.get("http://"+s.nodes[1].Addr+":8085/ask?n=1&patience=1s&net=tcp&to=edge:80", &answers)
		return errors.Join(err, noError(answers))
	})
	s.nodes[0].Start()
	s.complete()

	t.Log("without the cluster's network")
	s.cli("network", "disable", "-yes")
	for job, text := range want {
		want[job] = strings.NewReplacer("namespace", "cluster", "app", "cluster").Replace(text)
	}
	s.agreesWithPackets(want)
	s.checkNames()
}

// runEveryKind starts the targets on the first node, and then the callers.
func (s *shop) runEveryKind() {
	service := func(fields string) string {
		return fmt.Sprintf(`{image: %q, command: [web, "80"], environment: {%s: %s}, expose: ["80"], %s}`, webImage, Mark, s.tag, fields)
	}
	write := func(name, text string) string {
		path := filepath.Join(s.dir, name)
		s.must(os.MkdirAll(filepath.Dir(path), 0o755))
		s.must(os.WriteFile(path, []byte(text), 0o644))
		return path
	}
	const partner = `restart: always, deploy: {mode: global}, networks: [outer], ports: ["8085:80"]`
	const outer = "networks: {outer: {external: true}}\n"
	s.cli("namespace", "apply", "other")
	s.cli("namespace", "apply", "-reaches-all", "monitoring")
	s.cli("node", "eligibility", "-disable", s.nodes[1].Name)
	s.run(fmt.Sprintf(reachJob, "job", "default", "service", "network {\n mode = \"bridge\"\n port \"dynamic\" { to = 80 }\n"+
		"port \"fixed\" {\n static = 8081\n to = 81\n}\n}\nservice {\n name = \"job\"\n port = \"dynamic\"\n}\n"+secondTask))
	s.run(fmt.Sprintf(reachJob, "balanced", "default", "service",
		"network {\n mode = \"bridge\"\n}\nservice {\n name = \"balanced\"\n port = \"81\"\n node_port = 8082\n}\n"+secondTask))
	s.cli("run", "-d", "-name", "container", "-e", Mark+"="+s.tag, "-p", "80", webImage, "web", "80")
	write("code/Dockerfile", fmt.Sprintf("FROM %s\nENV %s=%s\nEXPOSE 80\nCMD [\"web\", \"80\"]\n", webImage, Mark, s.tag))
	s.cli("deploy", filepath.Join(s.dir, "code"))
	s.cli("apply", write("shop/compose.yaml", fmt.Sprintf("services:\n  db: %s\n  front: %s\n  edge: %s\n"+outer,
		service("restart: always"), service(`restart: always, ports: ["8083:80"]`), service("restart: always, networks: [default, outer]"))))
	s.cli("apply", "-stack", write("stack/compose.yaml", "services:\n  swarm: "+service(`ports: ["8084:80"]`)))
	s.cli("apply", write("pod.yaml", fmt.Sprintf(reachPod, Mark, s.tag)))
	s.cli("node", "eligibility", "-enable", s.nodes[1].Name)
	s.cli("apply", write("blog/compose.yaml", "services:\n  partner: "+service(partner)+"\n"+outer))
	for _, id := range []string{byNamespace, byOther, byMonitor} {
		s.run(fmt.Sprintf(reachJob, id, callerNamespaces[id], "system", ""))
	}
}

const secondTask = `task "second" {
  driver = "docker"
  config {
    image = "` + webImage + `"
    command = "web"
    args = ["81"]
  }
  env = { MARK }
}`

// answering returns those addresses that answer a caller on a node.
func (s *shop) answering(caller string, node *Agent, addresses []string) ([]string, error) {
	namespace, inContainer := callerNamespaces[caller]
	if !inContainer {
		return s.dialFrom(map[string]string{byMachine: node.Name, byOutsider: "hub"}[caller], addresses), nil
	}
	all, _, err := s.nodes[0].API.Jobs().Allocations(short(), caller, false, &api.Query{Namespace: namespace})
	i := slices.IndexFunc(all, func(a *model.AllocListStub) bool {
		return a.NodeName == node.Name && a.ClientStatus == model.ClientRunning
	})
	if i < 0 {
		return nil, errors.Join(err, fmt.Errorf("%s does not run on %s", caller, node.Name))
	}
	out, err := s.nodes[0].CLI(append([]string{"alloc", "exec", "-namespace", namespace, all[i].ID, "web", "ask"}, addresses...)...)
	return strings.Fields(out), err
}

func (s *shop) dialFrom(space string, addresses []string) (answering []string) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, address := range addresses {
		wg.Go(func() {
			conn, err := inSpace("/run/netns/"+s.space(space), func() (net.Conn, error) { return net.DialTimeout("tcp", address, 1500*time.Millisecond) })
			if err == nil && conn.Close() == nil {
				mu.Lock()
				defer mu.Unlock()
				answering = append(answering, address)
			}
		})
	}
	wg.Wait()
	return answering
}

func (s *shop) compareAnswers(caller string, node *Agent, addresses, want []string) error {
	got, err := s.answering(caller, node, addresses)
	for _, address := range addresses {
		if answers := slices.Contains(got, address); answers != slices.Contains(want, address) {
			err = errors.Join(err, fmt.Errorf("%s on %s reaches %s: %t", caller, node.Name, address, answers))
		}
	}
	return err
}

func (s *shop) reachedBy(caller string, node *Agent, addresses []string, want ...string) {
	s.t.Helper()
	s.Await("the answers to "+caller, Patience, func() error { return s.compareAnswers(caller, node, addresses, want) })
}

// opening is an address of a target, with the answer of ps for it.
type opening struct {
	job, address string
	scope        reach.Scope
	// inner is set for the instance's own address.
	inner bool
}

// openings returns the addresses of the targets, if ps says of each job what is wanted.
func (s *shop) openings(want map[string]string) (all []opening, err error) {
	var rows []struct {
		ID, Job string
		Ports   []string
		Reach   []model.Reach
	}
	if err := json.Unmarshal([]byte(s.cli("ps", "-json", "-verbose")), &rows); err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, row := range rows {
		if want[row.Job] == "" || seen[row.Job] {
			continue
		}
		var a model.Allocation
		if err := s.get(s.nodes[0].URL()+"/v1/allocation/"+row.ID, &a); err != nil || a.ClientStatus != model.ClientRunning {
			continue
		}
		seen[row.Job] = true
		text := want[row.Job]
		for _, r := range row.Reach {
			switch {
			case r.At == "":
				all = append(all, opening{row.Job, a.NetworkStatus.OwnAddresses()[0] + ":80", reach.Scope(r.Who), true})
			case reach.OfHost(r.At) == reach.Machines:
				text += "; machines: " + r.At
			default:
				text = strings.Replace(text, "ANY", r.At, 1)
				all = append(all, opening{row.Job, s.nodes[0].Addr + ":" + r.At, reach.Scope(r.Who), false})
			}
		}
		if got := reach.Text(row.Reach); got != text {
			err = errors.Join(err, fmt.Errorf("ps says of %s: %q, want %q", row.Job, got, text))
		}
	}
	if len(seen) < len(want) {
		err = errors.Join(err, fmt.Errorf("only these run: %v", seen))
	}
	return all, err
}

// admits says whether the manual lets a caller through an opening.
func (d opening) admits(caller string) bool {
	sharesNetwork := d.job == "edge" && caller == byProject
	// These publish the port on which they listen, which is then open at their own address too.
	if isPublished := slices.Contains([]string{"container", "front", "swarm"}, d.job); isPublished && d.inner {
		return true
	}
	return sharesNetwork || slices.Contains(admitted[d.scope], caller)
}

func (s *shop) agreesWithPackets(want map[string]string) {
	s.t.Helper()
	hasNetwork := want["db"] == "app"
	s.Await("ps and the packets agree", 3*Patience, func() error {
		openings, err := s.openings(want)
		if err != nil {
			return err
		}
		errs := make(chan error, 16)
		var wg sync.WaitGroup
		for _, caller := range admitted[reach.Everybody] {
			for _, node := range s.nodes {
				isRoot := caller == byMachine && node == s.nodes[0] // root reaches all that runs on its own machine
				if isRoot || caller == byOutsider && node != s.nodes[0] {
					continue
				}
				routesInward := caller != byOutsider && (hasNetwork || node == s.nodes[0])
				wg.Go(func() { errs <- s.tryOpenings(caller, node, openings, routesInward) })
			}
		}
		wg.Wait()
		for len(errs) > 0 {
			err = errors.Join(err, <-errs)
		}
		return err
	})
}

func (s *shop) tryOpenings(caller string, node *Agent, openings []opening, routesInward bool) error {
	var addresses, want []string
	add := func(address string, answers bool) {
		addresses = append(addresses, address)
		if answers {
			want = append(want, address)
		}
	}
	for _, d := range openings {
		if !d.inner || routesInward {
			add(d.address, d.admits(caller))
		}
		if !d.inner && caller == byOutsider {
			_, port, _ := net.SplitHostPort(d.address)
			add(net.JoinHostPort(subnet6+"11", port), d.scope == reach.Everybody)
		}
	}
	return s.compareAnswers(caller, node, addresses, want)
}

func (s *shop) checkNames() {
	s.t.Helper()
	names := []string{"db:80", "edge:80", "job:80", "job.default:80"}
	s.reachedBy(byProject, s.nodes[1], names, "edge:80", "job.default:80")
	s.reachedBy(byNamespace, s.nodes[1], names, "job:80", "job.default:80")
	if out := s.cli("exec", "front", "web", "ask", "db:80"); !strings.Contains(out, "db:80") {
		s.t.Errorf("a service does not reach its own project: %s", out)
	}
}

func noError(answers map[string]int) error {
	for answer := range answers {
		if strings.HasPrefix(answer, "error") {
			return errors.New(answer)
		}
	}
	return nil
}

// checkAnnounced dials a Compose service from the other node, at the port of its node that service discovery gives out.
func (s *shop) checkAnnounced() {
	s.t.Helper()
	var instances []*model.ServiceRegistration
	s.must(s.get(s.nodes[0].URL()+"/v1/service/edge", &instances))
	at := net.JoinHostPort(instances[0].Address, fmt.Sprint(instances[0].Port))
	s.reachedBy(byProject, s.nodes[1], []string{at}, at)
	s.reachedBy(byMonitor, s.nodes[1], []string{at}, at)
	s.reachedBy(byNamespace, s.nodes[1], []string{at})
	s.reachedBy(byMachine, s.nodes[1], []string{at})
	s.prints(false, "explain colleague "+at, "no rule matches in compose.edge")
}

// checkMetadata lets a range for documentation stand for a cloud's addresses.
func (s *shop) checkMetadata() {
	s.t.Helper()
	l := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp4", ":0") }))
	server := &http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = server.Serve(l) }() // it ends with Close
	defer server.Close()
	port := fmt.Sprint(":", l.Addr().(*net.TCPAddr).Port)
	metadata, internet := "192.0.2.80"+port, subnet+"1"+port
	s.cli("namespace", "apply", "-cloud-metadata", "other")
	s.reachedBy(byOther, s.nodes[1], []string{metadata, internet}, metadata, internet)
	s.reachedBy(byNamespace, s.nodes[1], []string{metadata, internet}, internet)
	if out, _ := s.nodes[0].CLI("doctor"); !strings.Contains(out, "-cloud-metadata=false other") {
		s.t.Errorf("doctor says:\n%s", out)
	}
}
