package podnet

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins/suite"
)

func TestMain(m *testing.M) { suite.NetworkMain(m, nil) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// within runs a script in a namespace, and returns its output.
func within(t *testing.T, path, script string) string {
	t.Helper()
	out, err := exec.Command("nsenter", "--net="+path, "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

func newNamespace(t *testing.T) string {
	suite.OwnNetwork(t)
	path := filepath.Join(t.TempDir(), "net")
	check(t, netns.OnThread(func() error { return netns.New(path) }))
	t.Cleanup(func() { check(t, netns.Remove(path)) })
	return path
}

func newNetwork(t *testing.T) string {
	path := newNamespace(t)
	within(t, path, `ip link add eth0 type veth peer name other; ip link set other up; ip link set eth0 up; ip link set lo up
		ip addr add 192.0.2.5/32 dev eth0; ip route add 192.0.2.1 dev eth0; ip route add default via 192.0.2.1`)
	return path
}

func TestThePodGetsSteppesNetwork(t *testing.T) {
	own, runtimes := newNetwork(t), newNamespace(t)
	offers = t.TempDir()
	call := func(command, uid string) (answer string, ok bool) {
		env := map[string]string{"CNI_COMMAND": command, "CNI_NETNS": runtimes, "CNI_IFNAME": "eth0", "CNI_ARGS": "K8S_POD_NAME=a;K8S_POD_UID=" + uid}
		var out strings.Builder
		ok = serve(func(name string) string { return env[name] }, strings.NewReader(`{"cniVersion": "1.0.0"}`), &out)
		return out.String(), ok && json.Valid([]byte(out.String()))
	}
	taken, err := Offer("ours", own)
	check(t, err)
	if answer, ok := call("ADD", "another"); ok || !strings.Contains(answer, "not Steppe's") || netns.Same(own, runtimes) {
		t.Fatalf("the pod of somebody else: %s", answer)
	}
	if answer, ok := call("ADD", "ours"); !ok || !strings.Contains(answer, `"192.0.2.5/32"`) || !netns.Same(own, runtimes) || !taken() {
		t.Fatalf("ADD: %s", answer)
	}
	within(t, runtimes, "ip link set lo down") // as containerd has the program loopback do
	for range 2 {
		if answer, ok := call("DEL", "ours"); !ok || netns.Same(own, runtimes) || !netns.Exists(runtimes) {
			t.Fatalf("DEL: %s", answer)
		}
	}
	if link := within(t, own, "ip link show lo"); !strings.Contains(link, ",UP") {
		t.Errorf("the loopback stays down: %s", link)
	}
	if taken, _ := Offer("uncalled", own); taken() {
		t.Error("an offer counts as taken although the program was not called")
	}
}

func TestASandboxBorrowsTheNetwork(t *testing.T) {
	path := newNetwork(t)
	const show = "ip -4 -br addr show eth0 | grep -o '[0-9.]*/32'; ip route | sed 's/ linkdown//'"
	before := within(t, path, show)
	settle, err := Lend(path)
	check(t, err)
	check(t, settle())
	if Lent(path) != "" {
		t.Fatal("a network that nobody has taken is lent")
	}
	within(t, path, "ip addr flush dev eth0") // as gVisor does
	check(t, settle())
	if after := within(t, path, show); after != before || Lent(path) != "192.0.2.5" {
		t.Errorf("lent at %q, with\n%swant\n%s", Lent(path), after, before)
	}
	within(t, path, "! ip route get 198.51.100.1 from 192.0.2.5")
	check(t, Reclaim(path))
	within(t, path, "ip route get 198.51.100.1 from 192.0.2.5")
}
