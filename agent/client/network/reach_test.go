package network

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
)

// TestFind: on the machine's network nobody reaches what is not the allocation's.
func TestFind(t *testing.T) {
	h := holdOn(&fake{nets: map[string]bool{}})
	for _, c := range []struct {
		mode, tasks string
		task, port  string
		want        string // namespace and port; "!" begins an error
	}{
		{"bridge", "a:docker b:exec", "", "80", "/ns/" + allocID + " 80"},
		{"bridge", "a:docker b:exec", "", "5432", "/ns/" + allocID + " 5432"},
		{"bridge", "a:docker b:exec", "b", "http", "/ns/" + allocID + " 80"},
		{"bridge", "a:docker", "", "db", "/ns/" + allocID + " 21001"},
		{"bridge", "a:docker", "", "nope", `!the allocation has no port with the label "nope"; it has http (80)`},
		{"bridge", "a:docker", "", "70000", "!70000 is not a port"},
		{"", "a:docker", "", "80", "/ns/" + taskID(allocID, "a") + " 80"},
		{"", "a:docker b:docker", "", "80", "!each task has a network of its own, name one: a, b"},
		{"", "a:docker b:docker", "b", "80", "/ns/" + taskID(allocID, "b") + " 80"},
		{"", "a:exec", "", "http", " 21000"},
		{"", "a:exec", "", "21000", " 21000"},
		{"", "a:exec", "", "80", "!the allocation is on its machine's network, and port 80 is not one of its own; it has http (21000)"},
		{"", "a:exec", "", "22", "!the allocation is on its machine's network, and port 22 is not one of its own"},
		{"host", "a:exec b:docker", "a", "22", "!the allocation is on its machine's network"},
	} {
		a := group(c.mode, strings.Fields(c.tasks)...)
		given, err := h.Attach(t.Context(), a)
		if err != nil {
			t.Fatal(err)
		}
		target, err := h.Find(t.Context(), a, given, c.task, c.port)
		got := ""
		if err != nil {
			got = "!" + err.Error()
		} else {
			got = fmt.Sprintf("%s %d", target.Path, target.Port)
		}
		if got != c.want && !(strings.HasPrefix(c.want, "!") && strings.HasPrefix(got, c.want)) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestDial(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	paths := []string{""}
	if os.Geteuid() == 0 {
		paths = append(paths, "/proc/self/ns/net") // by the same way as any other
	}
	for _, path := range paths {
		target := &Target{Path: path, Hosts: []string{"::1", "127.0.0.1"}, Port: l.Addr().(*net.TCPAddr).Port}
		conn, err := target.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.Close()
	}
	port := l.Addr().(*net.TCPAddr).Port
	_ = l.Close()
	if _, err := (&Target{Hosts: []string{"127.0.0.1"}, Port: port}).Dial(t.Context()); err == nil ||
		!strings.Contains(err.Error(), "connection refused: nothing in the instance listens") {
		t.Error(err)
	}
}
