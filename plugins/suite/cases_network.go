package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

func caseNetworkInfo(t *testing.T, e *networkEnv) {
	info, err := e.network.PluginInfo(deadline(t))
	must(t, err)
	if info.Type != plugins.TypeNetwork || info.Name == "" || !semver.MatchString(info.Version) || !slices.Contains(info.APIVersions, plugins.NetworkVersion) {
		t.Errorf("%+v", info)
	}
}

func caseNetworkFingerprint(t *testing.T, e *networkEnv) {
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	ch, err := e.network.Fingerprint(ctx)
	must(t, err)
	select {
	case f := <-ch:
		if f.Health != plugins.Healthy || f.Description == "" || len(f.Attributes) == 0 {
			t.Errorf("%+v", f)
		}
	case <-ctx.Done():
		t.Fatal("no fingerprint in time")
	}
	cancel()
	closed(t, "fingerprints of an ended context", ch)
}

// protocols lists the protocols that a published port forwards.
var protocols = []string{"tcp4", "udp4"}

// Greet runs a TCP and UDP server on a port in the network namespace at path until the test ends. It replies with
// name and the client's address.
func Greet(t testing.TB, path string, port int, name string) {
	t.Helper()
	err := Within(path, func() error {
		listener, err := net.Listen("tcp4", ":"+strconv.Itoa(port))
		if err != nil {
			return err
		}
		packets, err := net.ListenPacket("udp4", ":"+strconv.Itoa(port))
		if err != nil {
			return errors.Join(err, listener.Close())
		}
		var done sync.WaitGroup
		done.Go(func() {
			for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
				fmt.Fprintf(c, "%s %s", name, hostOf(c.RemoteAddr()))
				c.Close()
			}
		})
		done.Go(func() {
			buffer := make([]byte, 64)
			for _, from, err := packets.ReadFrom(buffer); err == nil; _, from, err = packets.ReadFrom(buffer) {
				_, _ = packets.WriteTo(fmt.Appendf(nil, "%s %s", name, hostOf(from)), from) // a failed write shows up as a missing reply at the client
			}
		})
		t.Cleanup(func() {
			listener.Close()
			packets.Close()
			done.Wait()
		})
		return nil
	})
	mustSucceed(t, "server in the network", err)
}

func hostOf(addr net.Addr) string {
	text, _, _ := net.SplitHostPort(addr.String())
	return text
}

// answerTime is the timeout for a reply.
const answerTime = 5 * time.Second

// Ask queries a Greet server from the calling thread's network namespace, and returns its reply.
func Ask(protocol, addr string) (string, error) {
	c, err := net.DialTimeout(protocol, addr, answerTime)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(answerTime)); err != nil {
		return "", err
	}
	if protocol == "udp4" {
		buffer := make([]byte, 64)
		if _, err := c.Write([]byte("?")); err != nil {
			return "", err
		}
		n, err := c.Read(buffer)
		return string(buffer[:n]), err
	}
	text, err := io.ReadAll(c)
	return string(text), err
}

// answers checks that the Greet server with the given name replies over TCP and UDP at addr. It connects from the
// network namespace at path, or from the test's own if path is empty.
func answers(t *testing.T, path, addr, name string) {
	t.Helper()
	for _, protocol := range protocols {
		var got string
		ask := func() (err error) {
			got, err = Ask(protocol, addr)
			return err
		}
		err := error(nil)
		if path == "" {
			err = ask()
		} else {
			err = Within(path, ask)
		}
		if err != nil || !strings.HasPrefix(got, name+" ") {
			t.Errorf("%s %s from %q: %q, %v; want %s", protocol, addr, path, got, err, name)
		}
	}
}

func at(addr string, port int) string { return net.JoinHostPort(addr, strconv.Itoa(port)) }

func caseAttach(t *testing.T, e *networkEnv) {
	p := plugins.PublishedPort{Label: "http", HostPort: e.port(), To: 80}
	s := e.attach(t, &plugins.NetworkRequest{ID: "attach", Ports: []plugins.PublishedPort{p}})
	if s.ID != "attach" || s.Path == "" || s.Interface == "" || net.ParseIP(s.Address) == nil || net.ParseIP(s.Gateway) == nil {
		t.Fatalf("%+v", s)
	}
	other := e.attach(t, &plugins.NetworkRequest{ID: "Other_1.x"})
	Greet(t, s.Path, 80, "web")
	answers(t, "", at(s.Address, 80), "web")
	answers(t, "", at("127.0.0.1", p.HostPort), "web")
	answers(t, "", at(s.Gateway, p.HostPort), "web")
	answers(t, other.Path, at(s.Address, 80), "web")
	answers(t, other.Path, at(s.Gateway, p.HostPort), "web")
	answers(t, s.Path, at(s.Gateway, p.HostPort), "web")
	answers(t, s.Path, at("127.0.0.1", 80), "web")
	shouldSucceed(t, "Check", e.network.Check(deadline(t), "attach"))
	if err := e.network.Check(deadline(t), "none"); err == nil {
		t.Error("Check finds a network that is not there")
	}
	ids, err := e.network.Attached(deadline(t))
	slices.Sort(ids)
	if err != nil || !slices.Equal(ids, []string{"Other_1.x", "attach"}) {
		t.Errorf("Attached: %q, %v", ids, err)
	}
}

func caseAttachTwice(t *testing.T, e *networkEnv) {
	first, second := e.port(), e.port()
	r := &plugins.NetworkRequest{ID: "twice", Ports: []plugins.PublishedPort{{Label: "a", HostPort: first, To: 80}}}
	s := e.attach(t, r)
	Greet(t, s.Path, 80, "web")
	again := e.attach(t, r)
	if again.Path != s.Path || again.Address != s.Address {
		t.Errorf("%+v became %+v", s, again)
	}
	answers(t, "", at("127.0.0.1", first), "web")
	r.Ports = []plugins.PublishedPort{{Label: "b", HostPort: second, To: 80}}
	e.attach(t, r)
	answers(t, "", at("127.0.0.1", second), "web")
	if got, err := Ask("tcp4", at("127.0.0.1", first)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a port that is not published any more: %q, %v", got, err)
	}
}

func caseAttachMany(t *testing.T, e *networkEnv) {
	const many = 20
	addrs := make([]string, many)
	var all sync.WaitGroup
	for i := range many {
		r := &plugins.NetworkRequest{ID: fmt.Sprint("many-", i), Ports: []plugins.PublishedPort{{Label: "http", HostPort: e.port(), To: 80}}}
		all.Go(func() {
			s, err := e.network.Attach(deadline(t), r)
			if err != nil {
				t.Errorf("Attach: %v", err)
				return
			}
			addrs[i] = s.Address
		})
	}
	all.Wait()
	slices.Sort(addrs)
	if n := len(slices.Compact(addrs)); n != many {
		t.Errorf("%d networks have %d addresses", many, n)
	}
	for i := range many {
		all.Go(func() {
			shouldSucceed(t, "Detach", e.network.Detach(deadline(t), fmt.Sprint("many-", i)))
		})
	}
	all.Wait()
}

func caseAttachRefused(t *testing.T, e *networkEnv) {
	port := e.port()
	for name, r := range map[string]*plugins.NetworkRequest{
		"no id":                   {},
		"an id that is a path":    {ID: "../x"},
		"an id that is a folder":  {ID: ".."},
		"a long id":               {ID: strings.Repeat("x", 129)},
		"a port beyond all":       {ID: "bad", Ports: []plugins.PublishedPort{{Label: "a", HostPort: 70000}}},
		"a port within beyond":    {ID: "bad", Ports: []plugins.PublishedPort{{Label: "a", HostPort: port, To: -1}}},
		"an address that is none": {ID: "bad", Ports: []plugins.PublishedPort{{Label: "a", HostPort: port, HostIP: "here"}}},
		"one port twice":          {ID: "bad", Ports: []plugins.PublishedPort{{Label: "a", HostPort: port}, {Label: "b", HostPort: port}}},
		"an isolated port":        {ID: "bad", Isolated: true, Ports: []plugins.PublishedPort{{Label: "a", HostPort: port}}},
	} {
		if s, err := e.network.Attach(deadline(t), r); err == nil {
			t.Errorf("%s: %+v", name, s)
		}
	}
	if ids, err := e.network.Attached(deadline(t)); err != nil || len(ids) > 0 {
		t.Errorf("Attached: %q, %v", ids, err)
	}
}

// casePortTaken tries to publish a port that another program uses.
func casePortTaken(t *testing.T, e *networkEnv) {
	for _, addr := range []string{"127.0.0.1", "0.0.0.0", "::"} {
		free, port := e.port(), e.port()
		listener, err := net.Listen("tcp", at(addr, port))
		must(t, err)
		r := &plugins.NetworkRequest{ID: "taken", Ports: []plugins.PublishedPort{{Label: "free", HostPort: free}, {Label: "http", HostPort: port, To: 80}}}
		want := fmt.Sprintf("port %d (%q) is taken", port, "http")
		if s, err := e.network.Attach(deadline(t), r); !plugins.IsRecoverable(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("Attach while another program listens at %s: %+v, %v; want %q", addr, s, err, want)
		}
		if ids, err := e.network.Attached(deadline(t)); err != nil || len(ids) > 0 {
			t.Errorf("Attached: %q, %v", ids, err)
		}
		listener.Close()
		e.attach(t, r)
		if err := e.network.Detach(deadline(t), r.ID); err != nil {
			t.Error(err)
		}
	}
}

// casePortHeld checks that other programs cannot bind a published port.
func casePortHeld(t *testing.T, e *networkEnv) {
	port := e.port()
	e.attach(t, &plugins.NetworkRequest{ID: "held", Ports: []plugins.PublishedPort{{Label: "http", HostPort: port, To: 80}}})
	for _, addr := range []string{"127.0.0.1", "0.0.0.0", "::"} {
		if l, err := net.Listen("tcp", at(addr, port)); err == nil {
			l.Close()
			t.Errorf("another program can listen at TCP port %d of %s", port, addr)
		}
		if l, err := net.ListenPacket("udp", at(addr, port)); err == nil {
			l.Close()
			t.Errorf("another program can listen at UDP port %d of %s", port, addr)
		}
	}
	r := &plugins.NetworkRequest{ID: "held-too", Ports: []plugins.PublishedPort{{Label: "http", HostPort: port}}}
	if s, err := e.network.Attach(deadline(t), r); !plugins.IsRecoverable(err) {
		t.Errorf("two networks have one port: %+v, %v", s, err)
	}
}

func caseIsolated(t *testing.T, e *networkEnv) {
	s := e.attach(t, &plugins.NetworkRequest{ID: "isolated", Isolated: true})
	if s.Path == "" || s.Interface != "" || s.Address != "" || s.DNS != nil {
		t.Errorf("%+v", s)
	}
	err := Within(s.Path, func() error {
		links, err := net.Interfaces()
		if err == nil && (len(links) != 1 || links[0].Flags&(net.FlagUp|net.FlagLoopback) != net.FlagUp|net.FlagLoopback) {
			err = fmt.Errorf("interfaces %+v", links)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	Greet(t, s.Path, 80, "alone")
	answers(t, s.Path, "127.0.0.1:80", "alone")
}

func caseDetach(t *testing.T, e *networkEnv) {
	port := e.port()
	r := &plugins.NetworkRequest{ID: "detach", Ports: []plugins.PublishedPort{{Label: "http", HostPort: port}}}
	s := e.attach(t, r)
	for range 2 {
		shouldSucceed(t, "Detach", e.network.Detach(deadline(t), r.ID))
	}
	if _, err := os.Stat(s.Path); !os.IsNotExist(err) {
		t.Errorf("%s stays: %v", s.Path, err)
	}
	l, err := net.Listen("tcp", at("", port))
	if err != nil {
		t.Errorf("the port is not free: %v", err)
	} else {
		l.Close()
	}
	for _, id := range []string{"none", "", ".."} {
		if err := e.network.Detach(deadline(t), id); err != nil {
			t.Errorf("Detach of %q: %v", id, err)
		}
	}
}

// caseNetworkCrash kills the plugin's process while networks exist.
func caseNetworkCrash(t *testing.T, e *networkEnv) {
	port := e.port()
	r := &plugins.NetworkRequest{ID: "crash", Ports: []plugins.PublishedPort{{Label: "http", HostPort: port, To: 80}}}
	s := e.attach(t, r)
	e.attach(t, &plugins.NetworkRequest{ID: "crash-alone", Isolated: true})
	Greet(t, s.Path, 80, "web")
	if c, ok := e.network.(crasher); ok {
		c.Crash()
	}
	answers(t, "", at("127.0.0.1", port), "web")
	e.network = e.make()
	ids, err := e.network.Attached(deadline(t))
	slices.Sort(ids)
	if err != nil || !slices.Equal(ids, []string{"crash", "crash-alone"}) {
		t.Errorf("Attached: %q, %v", ids, err)
	}
	for _, id := range ids {
		eventually(t, "the network "+id, func() bool {
			err := e.network.Check(deadline(t), id)
			return err == nil
		})
	}
	answers(t, "", at("127.0.0.1", port), "web")
	if l, err := net.Listen("tcp", at("", port)); err == nil {
		l.Close()
		t.Error("the port is free for others after the plugin's death and return")
	}
	again := e.attach(t, r)
	if again.Path != s.Path || again.Address != s.Address {
		t.Errorf("%+v became %+v", s, again)
	}
	answers(t, "", at("127.0.0.1", port), "web")
	for _, id := range ids {
		shouldSucceed(t, "Detach", e.network.Detach(deadline(t), id))
	}
}
