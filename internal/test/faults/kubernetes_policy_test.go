package faults

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// policyCase has the specs of NetworkPolicies in the default namespace, separated by "|". Its connections are written
// FROM>TO:PORT or FROM>TO:PORT/udp, with "!" before those that must be refused. An end is a pod, or an address of the hub.
type policyCase struct{ name, specs, connections string }

func policyCases() []policyCase {
	const db = "podSelector: {matchLabels: {role: db}}, "
	from := func(peers string) string { return db + "ingress: [{from: [" + peers + "]}]" }
	ports := func(ports string) string { return db + "ingress: [{ports: [" + ports + "]}]" }
	return []policyCase{
		{"peers and ports in both directions",
			db + `policyTypes: [Ingress, Egress], egress: [{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}]}], ` +
				`ingress: [{ports: [{port: 5432}], from: [
			 {ipBlock: {cidr: 172.20.0.0/16, except: [172.20.9.0/24]}}, {namespaceSelector: {matchLabels: {team: a}}}, ` +
				`{podSelector: {matchLabels: {role: web}}}]}]`,
			`web>db:5432 !web>db:80 !web>db:5432/udp !other>db:5432 blue/other>db:5432 !red/web>db:5432 172.20.1.1>db:5432 !172.20.9.1>db:5432
			 db>192.0.2.7:443 !db>192.0.2.7:80 !db>172.20.1.1:443 !db>web:443 other>web:80`},
		{"both selectors in one peer", from("{namespaceSelector: {matchLabels: {team: a}}, podSelector: {matchLabels: {role: web}}}"),
			"blue/web>db:80 !blue/other>db:80 !web>db:80 !red/web>db:80"},
		{"deny ingress", "podSelector: {}, policyTypes: [Ingress]", "!web>db:80 !web>db:80/udp !192.0.2.7>db:5432 web>blue/web:80 red/web>blue/web:80"},
		{"allow ingress after a deny", "podSelector: {} | podSelector: {}, ingress: [{}]", "web>db:80 192.0.2.7>db:5432/udp"},
		{"deny egress", "podSelector: {}, policyTypes: [Egress]", "!web>db:80 !web>192.0.2.7:80 blue/web>db:80"},
		{"allow egress after a deny", "policyTypes: [Egress] | egress: [{}], policyTypes: [Egress]", "web>db:80 web>192.0.2.7:80"},
		{"deny both", "podSelector: {}, policyTypes: [Ingress, Egress]", "!blue/web>db:80 !db>blue/web:80 blue/web>red/web:80"},
		{"egress implies ingress", db + "egress: [{to: [{podSelector: {}}]}]", "!web>db:80 db>web:80 !db>blue/web:80"},
		{"both ends consent", from("{podSelector: {}}") + " | podSelector: {matchLabels: {role: web}}, policyTypes: [Egress]", "!web>db:80 other>db:80"},
		{"policies add up", ports("{port: 80}") + " | " + ports("{port: 443}"), "web>db:80 web>db:443 !web>db:5432"},
		{"the own namespace", from("{podSelector: {}}"), "other>db:80 !blue/web>db:80 !192.0.2.7>db:5432"},
		{"an empty from is anyone", from(""), "192.0.2.7>db:5432 red/web>db:80"},
		{"all namespaces", from("{namespaceSelector: {}}"), "other>db:80 red/web>db:80 !192.0.2.7>db:5432"},
		{"some pods of all namespaces", from("{namespaceSelector: {}, podSelector: {matchLabels: {role: web}}}"), "web>db:80 red/web>db:80 !blue/other>db:80"},
		{"namespaces by name", from("{namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [red, green]}]}}"),
			"red/web>db:80 !blue/web>db:80 !web>db:80"},
		{"egress to namespaces by label",
			db + "policyTypes: [Egress], egress: [{to: [{namespaceSelector: {matchExpressions: [{key: team, operator: In, values: [a, b]}]}}]}]",
			"db>blue/web:80 db>blue/other:80/udp !db>red/web:80 !db>web:80 web>db:80"},
		{"not in", from("{podSelector: {matchExpressions: [{key: role, operator: NotIn, values: [web]}]}}"), "other>db:80 !web>db:80"},
		{"a range of ports", ports("{port: 100, endPort: 200}"), "!web>db:99 web>db:100 web>db:200 !web>db:201 !web>db:100/udp"},
		{"only a protocol", ports("{protocol: UDP}"), "web>db:65535/udp !web>db:80"},
		{"a named port", ports("{port: sql}"), "web>db:5432 !web>db:80"},
	}
}

// policyPods are the labels and ports of the pods, by their names. Every node runs one of each.
var policyPods = map[string][2]string{
	"db":  {"role: db", "{name: sql, containerPort: 5432, hostPort: 5432}"},
	"web": {"role: web"}, "other": {}, "blue/web": {"role: web"}, "blue/other": {}, "red/web": {"role: web"},
}

// policyOutsiders are addresses of the hub, which stand for machines outside the cluster.
var policyOutsiders = []string{"192.0.2.7", "172.20.1.1", "172.20.9.1"}

// party is one end of a connection that the test makes.
type party struct {
	space   string // the path of its network namespace
	address string
	machine *Agent // nil outside the cluster
}

// TestKubernetesPolicies sends packets between pods under the kinds of NetworkPolicy that Kubernetes documents, within
// a node and from one to another.
func TestKubernetesPolicies(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newEmptyShop(t, OnlyIPv4)
	s.cli("network", "enable", "-range", networkRange)
	s.applyPolicies("")
	near, far := s.policyParties(s.nodes[0]), s.policyParties(s.nodes[1])
	for _, address := range policyOutsiders {
		s.must(s.ip("-n", s.space("hub"), "addr", "add", address+"/32", "dev", "lo"))
		near[address] = party{space: "/run/netns/" + s.space("hub"), address: address}
		far[address] = near[address]
	}
	var all string
	for _, c := range policyCases() {
		all += " " + strings.ReplaceAll(c.connections, "!", "")
	}
	listening := map[string]bool{}
	for _, c := range connectionsOf(all, near, far) {
		if key := fmt.Sprint(c.network, c.to.address, ":", c.port); !listening[key] {
			listening[key] = true
			s.listen(c)
		}
	}
	tasks := s.Tasks()
	s.holds("no policy", connectionsOf(all, near, far)) // so what fails later was refused by one
	for _, c := range policyCases() {
		s.applyPolicies(c.specs)
		s.holds(c.name, connectionsOf(c.connections, near, far))
	}
	s.applyPolicies("")
	s.holds("no policy any more", connectionsOf(all, near, far))
	for task, pid := range s.Tasks() {
		if tasks[task] != pid {
			t.Errorf("task %s has restarted", task)
		}
	}
}

func namespaceAndName(pod string) (namespace, name string) {
	if namespace, name, ok := strings.Cut(pod, "/"); ok {
		return namespace, name
	}
	return model.DefaultNamespace, pod
}

// applyPolicies applies the pods with some policies, and removes the earlier ones.
func (s *shop) applyPolicies(specs string) {
	const pod = `{apiVersion: apps/v1, kind: DaemonSet, metadata: {namespace: %[1]s, name: %[2]s}, spec: {selector: {matchLabels: {app: %[2]s}}, template: {
 metadata: {labels: {app: %[2]s, %[3]s}}, spec: {containers: [{name: c, image: %[5]q, command: [web, "8000"], env: [{name: %[6]s, ` +
		`value: %[7]s}], ports: [%[4]s]}]}}}}`
	documents := []string{"{apiVersion: v1, kind: Namespace, metadata: {name: blue, labels: {team: a}}}",
		"{apiVersion: v1, kind: Namespace, metadata: {name: red}}"}
	for full, p := range policyPods {
		namespace, name := namespaceAndName(full)
		documents = append(documents, fmt.Sprintf(pod, namespace, name, p[0], p[1], webImage, Mark, s.tag))
	}
	for i, spec := range strings.FieldsFunc(strings.ReplaceAll(specs, "\t", ""), func(r rune) bool { return r == '|' }) {
		documents = append(documents, fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p%d}, spec: {%s}}", i, spec))
	}
	file := filepath.Join(s.dir, "policies.yaml")
	s.must(os.WriteFile(file, []byte(strings.Join(documents, "\n---\n")), 0o644))
	s.cli("apply", "-set", "policies", "-prune", "-yes", "-detach", file)
}

// policyParties waits for the pods on a machine.
func (s *shop) policyParties(a *Agent) map[string]party {
	ends := map[string]party{}
	for pod := range policyPods {
		ends[pod] = s.partyOf(a, pod)
	}
	return ends
}

// partyOf waits for an instance of JOB or NAMESPACE/JOB on a machine.
func (s *shop) partyOf(a *Agent, job string) (e party) {
	namespace, name := namespaceAndName(job)
	s.Await(job+" runs on "+a.Name, 2*Patience, func() error {
		query := &api.Query{Namespace: namespace}
		allocs, _, err := a.API.Jobs().Allocations(short(), name, true, query)
		for _, stub := range allocs {
			if stub.NodeName != a.Name || stub.ClientStatus != model.ClientRunning {
				continue
			}
			alloc, _, err := a.API.Allocations().Get(short(), stub.ID, query)
			if err != nil {
				return err
			}
			for task, pid := range s.Tasks() {
				if own := alloc.NetworkStatus.OwnAddresses(); strings.HasPrefix(task, stub.ID) && len(own) > 0 {
					e = party{space: fmt.Sprintf("/proc/%d/ns/net", pid), address: own[0], machine: a}
					return nil
				}
			}
		}
		return errors.Join(err, errors.New("it has no process with an address"))
	})
	return e
}

// connection is an attempt with its expected outcome.
type connection struct {
	text          string
	from, to      party
	network, port string
	refused       bool
}

// connectionsOf parses connections. Each is made from a near end to a near one, and to a far one.
func connectionsOf(texts string, near, far map[string]party) (all []connection) {
	for text := range strings.FieldsSeq(texts) {
		rest, refused := strings.CutPrefix(text, "!")
		source, rest, _ := strings.Cut(rest, ">")
		target, rest, _ := strings.Cut(rest, ":")
		c := connection{from: near[source], network: "tcp4", port: rest, refused: refused}
		if port, ok := strings.CutSuffix(rest, "/udp"); ok {
			c.network, c.port = "udp4", port
		}
		for where, ends := range map[string]map[string]party{"within a node": near, "across nodes": far} {
			c.text, c.to = text+" "+where, ends[target]
			all = append(all, c)
		}
	}
	return all
}

// listen answers at a connection's target until the test ends.
func (s *shop) listen(c connection) {
	address := net.JoinHostPort(c.to.address, c.port)
	socket := must(inSpace(c.to.space, func() (io.Closer, error) {
		if c.network == "udp4" {
			return net.ListenPacket(c.network, address)
		}
		return net.Listen(c.network, address)
	}))
	s.t.Cleanup(func() { socket.Close() })
	go func() {
		var err error
		for buffer := make([]byte, 1); err == nil; {
			switch socket := socket.(type) {
			case net.PacketConn:
				var from net.Addr
				if _, from, err = socket.ReadFrom(buffer); err == nil {
					_, _ = socket.WriteTo(buffer, from) // the client reports a lost answer
				}
			case net.Listener:
				var conn net.Conn
				if conn, err = socket.Accept(); err == nil {
					_, _ = conn.Write(buffer) // as above
					conn.Close()
				}
			}
		}
	}()
}

// try connects and waits for an answer. From outside the cluster, a pod is reached at its published port.
func (c connection) try(patience time.Duration) error {
	d := net.Dialer{Timeout: patience}
	target := c.to.address
	if c.from.machine == nil {
		target = c.to.machine.Addr
		source := netip.AddrPortFrom(netip.MustParseAddr(c.from.address), 0)
		d.LocalAddr = map[string]net.Addr{"tcp4": net.TCPAddrFromAddrPort(source), "udp4": net.UDPAddrFromAddrPort(source)}[c.network]
	}
	conn, err := inSpace(c.from.space, func() (net.Conn, error) { return d.Dial(c.network, net.JoinHostPort(target, c.port)) })
	if err != nil {
		return err
	}
	defer conn.Close()
	buffer := make([]byte, 1)
	err = conn.SetDeadline(time.Now().Add(patience))
	if err == nil && c.network == "udp4" {
		_, err = conn.Write(buffer)
	}
	if err == nil {
		_, err = conn.Read(buffer)
	}
	return err
}

// holds waits until all connections have their outcomes at once. A refused one gets no answer of any kind.
func (s *shop) holds(what string, connections []connection) {
	s.Await(what, Patience, func() error {
		errs := make([]error, len(connections))
		var wg sync.WaitGroup
		for i, c := range connections {
			wg.Go(func() {
				err := c.try(time.Second)
				if c.refused && !os.IsTimeout(err) || !c.refused && err != nil {
					errs[i] = fmt.Errorf("%s: got %v", c.text, err)
				}
			})
		}
		wg.Wait()
		return errors.Join(errs...)
	})
	s.t.Logf("%s: %d connections are as expected", what, len(connections))
}
