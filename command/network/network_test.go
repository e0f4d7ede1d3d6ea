package network

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// fake is a cluster whose nodes n1, n2 and so on join a second after it was made.
type fake struct {
	status  mesh.Status
	joinAt  time.Time
	written []string
	closed  func(from, to string) bool
	silent  string
	probes  atomic.Int64
}

func newFake(nodes int, mode string) *fake {
	f := &fake{joinAt: time.Now().Add(time.Second), closed: func(string, string) bool { return false }}
	f.status.Config = mesh.Config{Mode: mode, Range: mesh.DefaultRange, Port: mesh.DefaultPort}
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		f.status.Nodes = append(f.status.Nodes, &mesh.NodeStatus{ID: name, Name: name, Status: model.NodeStatusReady, Supported: true})
	}
	return f
}

func (f *fake) Status(ctx context.Context) (*mesh.Status, error) {
	s := f.status
	s.Nodes = nil
	for _, n := range f.status.Nodes {
		node := *n
		if n.Supported && n.Problem == "" && !time.Now().Before(f.joinAt) {
			node.Blocks = []string{"10.208.0.0/24"}
		}
		s.Nodes = append(s.Nodes, &node)
	}
	return &s, ctx.Err()
}

func (f *fake) Set(ctx context.Context, c mesh.Config) (*mesh.Config, error) {
	now := f.status.Config
	if ctx.Err() != nil || c.ModifyIndex != now.ModifyIndex || now.Active() && c.Range != now.Range {
		return nil, errors.New("refused")
	}
	if c != now {
		c.ModifyIndex++
		f.status.Config = c
		f.written = append(f.written, fmt.Sprintf("%s:%d", c.Mode, c.Port))
	}
	return &c, nil
}

func (f *fake) Links(_ context.Context, from string, peers []string) (*mesh.Links, error) {
	if from == f.silent {
		return nil, errors.New("no path to node")
	}
	var out mesh.Links
	for _, n := range f.status.Nodes {
		if len(peers) > 0 && !slices.Contains(peers, n.ID) {
			continue
		}
		f.probes.Add(1)
		l := mesh.Link{NodeID: n.ID, RoundTrip: 250_000, MTU: 1420}
		if f.closed(from, n.ID) {
			l = mesh.Link{NodeID: n.ID, Problem: "no answer"}
		}
		out.Links = append(out.Links, l)
	}
	return &out, nil
}

func (f *fake) close(node string) {
	f.closed = func(from, to string) bool { return from == node || to == node }
}

func expectText(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}

func runEnable(ctx context.Context, f *fake, args string) (string, error) {
	var out strings.Builder
	var c enable
	fs := flag.NewFlagSet("", flag.PanicOnError)
	c.Flags(fs)
	_ = fs.Parse(strings.Fields(args))
	err := c.run(ctx, &base.IO{Out: &out, Err: &out}, f)
	return fmt.Sprintln(out.String(), err), err
}

func TestEnable(t *testing.T) {
	const on, off = "trial:4650 on:4650", "trial:4650 off:4650"
	for name, c := range map[string]struct {
		mode, args    string
		change        func(*fake)
		written, says string
		fails         bool
	}{
		"all work": {written: on, says: "each other: 3 of 3"},
		"late links": {written: on, change: func(f *fake) {
			f.closed = func(string, string) bool { return time.Since(f.joinAt) < time.Second }
		}},
		"closed port": {written: off, fails: true, says: "UDP port 4650 to the other nodes on n2, in", change: func(f *fake) { f.close("n2") }},
		"one direction": {written: off, fails: true, says: "n3 does not reach n1: no answer", change: func(f *fake) {
			f.closed = func(from, to string) bool { return from == "n3" && to == "n1" }
		}},
		"forced":      {args: "-force", written: on, says: "does not reach", change: func(f *fake) { f.close("n2") }},
		"problem":     {written: off, fails: true, says: `n1: a route\x1b`, change: func(f *fake) { f.status.Nodes[0].Problem = "a route\x1b" }},
		"never joins": {written: off, fails: true, says: "n1 has not joined", change: func(f *fake) { f.joinAt = f.joinAt.Add(time.Hour) }},
		"silent":      {written: off, fails: true, says: "n3 could not test its links", change: func(f *fake) { f.silent = "n3" }},
		"older node": {written: on, says: "in the clear:\n  n2: old", change: func(f *fake) {
			f.close("n2")
			f.status.Nodes[1].Supported = false
			f.status.Uncovered.Nodes = []*mesh.UncoveredNode{{ID: "n2", Reason: "old"}}
		}},
		"down node": {written: on, says: "not tested: n2", change: func(f *fake) {
			f.close("n2")
			f.status.Nodes[1].Status = model.NodeStatusDown
		}},
		"new port":        {mode: mesh.On, args: "-port 7", written: "on:7"},
		"new port closed": {mode: mesh.On, args: "-port 7", written: "on:7 on:4650", fails: true, says: "stays on", change: func(f *fake) { f.close("n2") }},
		"abandoned trial": {mode: mesh.Trial, written: "off:4650", fails: true, change: func(f *fake) { f.close("n2") }},
		"new range": {args: "-range 10.8.0.0/16 -port 7 -mtu 1300", written: "trial:7 off:4650 off:4650",
			fails: true, change: func(f *fake) { f.close("n2") }},
		"port 0":      {args: "-port 0", fails: true, says: "from 1 to 65535"},
		"empty range": {args: "-range=", fails: true, says: "not an IPv4 range"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(3, mesh.Off)
				if c.mode != "" {
					f.status.Config.Mode = c.mode
				}
				if c.change != nil {
					c.change(f)
				}
				text, err := runEnable(t.Context(), f, c.args)
				if written := strings.Join(f.written, " "); written != c.written || (err != nil) != c.fails {
					t.Errorf("wrote %q:\n%s", written, text)
				}
				if now := f.status.Config; c.fails && (now.Range != mesh.DefaultRange || now.MTU != 0) {
					t.Errorf("it has left %+v", now)
				}
				expectText(t, text, c.says)
			})
		})
	}
}

func TestInterruptedEnableTurnsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(3, mesh.Off)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second/2, cancel)
		text, err := runEnable(ctx, f, "-force")
		if !errors.Is(err, context.Canceled) || f.status.Config.Mode != mesh.Off {
			t.Errorf("wrote %q:\n%s", f.written, text)
		}
	})
}

func TestLargeClustersAreSampled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 300
		f := newFake(nodes, mesh.Off)
		f.close("n77")
		text, _ := runEnable(t.Context(), f, "")
		expectText(t, text, "This is a sample", "on n77, in")
		if probes := f.probes.Load(); probes != nodes*sampleSize+(rounds-1)*2*sampleSize {
			t.Errorf("%d probes", probes)
		}
	})
}

func TestDisableAsks(t *testing.T) {
	for answer, mode := range map[string]string{"y\n": mesh.Off, "": mesh.On} {
		var out strings.Builder
		f := newFake(2, mesh.On)
		err := new(disable).run(t.Context(), &base.IO{In: strings.NewReader(answer), Out: &out, Err: &out}, f)
		expectText(t, out.String(), "in the clear")
		if f.status.Config.Mode != mode || (err == nil) != (mode == mesh.Off) {
			t.Errorf("answer %q: mode %s, %v", answer, f.status.Config.Mode, err)
		}
	}
}

func TestStatus(t *testing.T) {
	show := func(nodes int, mode, closed, only string, data base.DataOptions) string {
		var out strings.Builder
		f := newFake(nodes, mode)
		f.joinAt = time.Time{}
		f.close(closed)
		err := showStatus(t.Context(), &base.IO{Out: &out, Err: &out}, f, only, data)
		if (err != nil) != (closed != "") {
			t.Errorf("%v:\n%s", err, out.String())
		}
		return out.String()
	}
	var plain base.DataOptions
	expectText(t, show(3, mesh.Off, "", "", plain), "steppe network enable")
	expectText(t, show(1, mesh.On, "", "", plain), "none to test")
	expectText(t, show(3, mesh.On, "n3", "", plain), "0.25 ms     1420  direct", "failed: no answer", "1 of 3", "on n3, in")
	expectText(t, show(2, mesh.On, "n2", "", base.DataOptions{JSON: true}), `"From": "n2"`, `"Mode": "on"`, `"Sampled": false`)
	if text := show(11, mesh.On, "n3", "", plain); strings.Contains(text, "direct") || strings.Count(text, "failed") != 10 {
		t.Errorf("a large cluster:\n%s", text)
	}
	if text := show(200, mesh.On, "", "n3", plain); strings.Count(text, "direct") != 199 {
		t.Errorf("one node:\n%s", text)
	}
}
