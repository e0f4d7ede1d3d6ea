package frontdoor

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

func TestWhichDoorsAreAvoided(t *testing.T) {
	// Each door has the addresses that answer it: a small letter for an ingress, a capital for instances, and * for the floating one at a.
	for name, c := range map[string]struct{ a, b, c, avoided, lonely string }{
		"all is well":                     {"abcAB*", "abcAB*", "abcAB*", "", ""},
		"one link is cut":                 {"acA*", "bcB", "abcAB*", "a b", ""},
		"a node with instances is dead":   {"acA*", "", "acA*", "b", ""},
		"a firewall closes one ingress":   {"abAB*", "abAB*", "abcAB*", "c", ""},
		"a firewall closes all":           {"aAB*", "bAB", "cAB", "", ""},
		"a cloud drops the address":       {"abcAB*", "abcAB", "abcAB", "", "a"},
		"nobody else answers the leader":  {"aA*", "", "", "", ""},
		"a node without instances is cut": {"abAB*", "abcAB*", "bcB", "c", ""},
	} {
		s := &survey{answers: map[string]*msg.KnockResponse{}}
		for id, open := range map[string]string{"a": c.a, "b": c.b, "c": c.c} {
			n := &model.Node{ID: id, Name: id}
			s.doors = append(s.doors, site{n, id})
			if id != "c" {
				s.targets = append(s.targets, site{n, strings.ToUpper(id)})
			}
			if id == "a" {
				s.floating = site{n, "*"}
			}
			if open != "" {
				s.answers[id] = &msg.KnockResponse{Open: strings.Split(open, "")}
			}
		}
		v := s.judge(verdict{})
		if got := strings.Join(seq.SortedKeys(v.avoided), " "); got != c.avoided || v.lonely != c.lonely {
			t.Errorf("%s: got %+v, want to avoid %q, and %q alone with the address", name, v, c.avoided, c.lonely)
		}
		if once := v.confirmedBy(verdict{}); len(once.avoided) > 0 || once.lonely != "" {
			t.Errorf("%s: one round is enough for %+v", name, once)
		}
	}
}

func TestRecordsAvoidBrokenLinks(t *testing.T) {
	w := newWorld(t)
	w.route("default", "shop")
	w.door.verdict.avoided = map[string]string{"1": "it is cut off"}
	w.compare()
	w.points("shop", "192.0.2.2")
	w.door.verdict.avoided["2"] = "it is cut off too"
	w.compare()
	w.points("shop", both)
}

func TestADoorWithoutItsGatewayIsAvoided(t *testing.T) {
	answering := &msg.Gateway{Address: "one", Answers: true, HasAnswered: true}
	lost := &msg.Gateway{Address: "two", HasAnswered: true}
	for name, c := range map[string]struct {
		a, b    *msg.Gateway
		avoided string
	}{
		"both answer":                  {answering, answering, ""},
		"it has answered before":       {lost, answering, "it does not reach its gateway two"},
		"it answers the other door":    {&msg.Gateway{Address: "one"}, answering, "it does not reach its gateway one"},
		"another router ignores pings": {&msg.Gateway{Address: "two"}, answering, ""},
		"the router itself is down":    {lost, lost, ""},
		"an absent agent":              {nil, answering, ""},
	} {
		s := &survey{answers: map[string]*msg.KnockResponse{}}
		for id, gateway := range map[string]*msg.Gateway{"a": c.a, "b": c.b} {
			s.doors = append(s.doors, site{&model.Node{ID: id}, id})
			s.answers[id] = &msg.KnockResponse{Open: []string{"a", "b"}, Gateway: gateway}
		}
		if v := s.judge(verdict{}); v.avoided["a"] != c.avoided || v.avoided["b"] != "" {
			t.Errorf("%s: got %q, want %q for a", name, v.avoided, c.avoided)
		}
	}
}
