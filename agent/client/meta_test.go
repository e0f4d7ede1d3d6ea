package client

import (
	"context"
	"maps"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func word(s string) *string { return &s }

// TestMeta: what is set at run time goes before the configuration, also in the next agent's
// life, and what is taken away is as if it had never been.
func TestMeta(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	cfg := config(t, c, dir)
	cfg.Meta = map[string]string{"rack": "r1", "owner": "ann"}
	a := start(t, cfg)
	set := func(change map[string]*string) error {
		_, err := msg.ClientMeta.Call(context.Background(), a.rpc.Caller(), &msg.NodeMetaRequest{Meta: change})
		return err
	}
	is := func(when string, n *model.Node, want map[string]string) {
		t.Helper()
		if !maps.Equal(n.Meta, want) {
			t.Errorf("%s: %v, not %v", when, n.Meta, want)
		}
	}
	_, changed := a.description.Node()
	if err := set(map[string]*string{"rack": word("r2"), "ssd": word("yes"), "owner": nil, "never": nil}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-changed:
	default:
		t.Error("nobody is told of the change")
	}
	want := map[string]string{"rack": "r2", "ssd": "yes"}
	is("set", a.Node(), want)
	for _, bad := range []map[string]*string{{"": word("x")}, {"a b": word("x")}, {"a": word(strings.Repeat("x", 16<<10))},
		{strings.Repeat("k", 128+1): word("")}} {
		if err := set(bad); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%.20v: %v", bad, err)
		}
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	cfg = config(t, c, dir)
	cfg.Meta = map[string]string{"rack": "r1", "owner": "ann", "new": "1"}
	a = start(t, cfg)
	want["new"] = "1"
	is("after a restart", a.Node(), want)
	if err := set(map[string]*string{"ssd": nil, "rack": word("r1")}); err != nil {
		t.Fatal(err)
	}
	is("unset", a.Node(), map[string]string{"rack": "r1", "new": "1"})
}
