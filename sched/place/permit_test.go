package place

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestPermissionsFilterNodes(t *testing.T) {
	task := &model.Task{Name: "t", Driver: "podman", Config: map[string]any{"devices": []any{"/dev/fuse"}, "privileged": "${X}"}}
	group := &model.TaskGroup{Name: "g", Tasks: []*model.Task{task}}
	if rules := NewAsk(&model.Job{}, group).rules; len(rules) != 0 {
		t.Errorf("a job that awaits its migration has %d rules, which would stop its instances", len(rules))
	}
	rules := NewAsk(&model.Job{Confined: true}, group).rules
	if len(rules) != 1 {
		t.Fatalf("%d rules", len(rules))
	}
	if setting, _ := MissingPermission(rules[0].text); setting != `plugin "podman" { config { allow_devices = ["/dev/fuse"] } }` {
		t.Error(rules[0].text)
	}
	for allows, want := range map[string]bool{"cap_chown": false, "cap_chown,/dev/fuse": true, "allow_privileged": true, "": true} {
		n := &model.Node{Attributes: map[string]string{}}
		if allows != "" {
			n.Attributes["driver.podman.allows"] = allows
		}
		if rules[0].met(n, "") != want {
			t.Errorf("a node that allows %q: want %v", allows, want)
		}
	}
}

func TestUserNamespacesFilterNodes(t *testing.T) {
	for _, c := range []struct {
		asks, rule bool
		attribute  string // an older node has none
		lacks      bool
	}{{false, false, "", false}, {true, false, "", true}, {false, true, "false", true}, {true, true, "true", false}} {
		group := &model.TaskGroup{Tasks: []*model.Task{{Driver: "docker", Config: map[string]any{"userns": c.asks}}}}
		k := &Checker{ask: NewAsk(&model.Job{}, group), board: &Board{set: Settings{MapsUsers: c.rule}}}
		if got := k.lacksUserNamespaces(&model.Node{Attributes: map[string]string{"driver.docker.userns": c.attribute}}); got != c.lacks {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestForbiddenOversubscriptionCapsTheHardLimit(t *testing.T) {
	task := &model.Task{Name: "t", Driver: "docker", Config: map[string]any{"memory_hard_limit": -1}, Resources: &model.Resources{MemoryMB: 32}}
	ask := NewAsk(&model.Job{Confined: true}, &model.TaskGroup{Name: "g", Tasks: []*model.Task{task}})
	for forbidden, want := range map[bool]int64{true: 32, false: 0} {
		b := &Board{set: Settings{CapMemory: forbidden}}
		if got := b.newGrant(ask, nil).Tasks["t"].Memory.MemoryMaxMB; got != want {
			t.Errorf("forbidden %v: memory_max is %d, want %d", forbidden, got, want)
		}
	}
}

func TestARuntimeFiltersNodes(t *testing.T) {
	task := &model.Task{Name: "t", Driver: "docker", Config: map[string]any{"runtime": "runsc"}}
	ask := NewAsk(&model.Job{Confined: true}, &model.TaskGroup{Name: "g", Tasks: []*model.Task{task}})
	if len(ask.rules) != 1 || !slices.Contains(ask.Drivers, "cri") {
		t.Fatalf("%d rules, and the drivers %q", len(ask.rules), ask.Drivers)
	}
	for has, want := range map[string]bool{"": false, "runc,runsc-kvm": false, "runc,runsc": true} {
		if ask.rules[0].met(&model.Node{Attributes: map[string]string{"driver.cri.runtimes": has}}, "") != want {
			t.Errorf("a node with the runtimes %q: want %v", has, want)
		}
	}
}
