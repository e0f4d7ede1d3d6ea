package model

import "testing"

func TestSettleOrder(t *testing.T) {
	mounts := func(text string) func(*TaskGroup) {
		return func(g *TaskGroup) { g.Tasks[0].Config["volumes"] = []any{text} }
	}
	sets := func(key string, value any) func(*TaskGroup) {
		return func(g *TaskGroup) { g.Tasks[0].Config[key] = value }
	}
	runsWith := func(driver string) func(*TaskGroup) {
		return func(g *TaskGroup) { g.Tasks[0].Driver = driver }
	}
	for name, c := range map[string]struct {
		change   func(*TaskGroup)
		canaries int
	}{
		"a site":                      {func(*TaskGroup) {}, 1},
		"a mounted file":              {mounts("secrets/files/a:/a:rw"), 1},
		"a path to read":              {mounts("/srv:/srv:ro"), 1},
		"a path to write":             {mounts("/srv:/srv"), 0},
		"a named volume":              {mounts("data:/srv"), 0},
		"a path of the node's choice": {mounts("${meta.data}:/srv"), 0},
		"a whole entry likewise":      {mounts("${meta.mount}"), 0},
		"a block to write":            {sets("mount", []map[string]any{{"type": "bind", "source": "/srv", "target": "/srv"}}), 0},
		"a block to read":             {sets("mounts", []any{map[string]any{"type": "bind", "source": "/srv", "readonly": true}}), 1},
		"memory as a directory":       {sets("mount", map[string]any{"type": "tmpfs", "target": "/srv"}), 1},
		"a device":                    {sets("devices", []any{"/dev/ttyUSB0"}), 0},
		"privileges":                  {sets("privileged", true), 0},
		"an isolated program":         {runsWith("exec"), 1},
		"the whole machine":           {runsWith("raw_exec"), 0},
		"another driver":              {runsWith("qemu"), 0},
		"a plugin's address":          {func(g *TaskGroup) { g.Networks = []*NetworkResource{{Mode: "cni/lan"}} }, 0},
		"a worker":                    {func(g *TaskGroup) { g.Services = nil }, 0},
		"a fixed port":                {func(g *TaskGroup) { g.Networks = []*NetworkResource{{ReservedPorts: []Port{{Value: 81}}}} }, 0},
		"the node's ports":            {func(g *TaskGroup) { g.Tasks[0].Config["network_mode"] = "host" }, 0},
		"an explicit order":           {func(g *TaskGroup) { g.Update.Order = OrderStopFirst }, 0},
	} {
		g := &TaskGroup{
			Update: &UpdateStrategy{Order: OrderAuto, MaxParallel: 1}, Services: []*Service{{Routes: []*Route{{}}}},
			Tasks: []*Task{{Driver: "docker", Config: map[string]any{}}},
		}
		c.change(g)
		(&Job{Type: JobTypeService, TaskGroups: []*TaskGroup{g}}).SettleOrder()
		if u := g.Update; u.Canary != c.canaries || u.AutoPromote != (c.canaries > 0) {
			t.Errorf("%s: canary = %d and auto_promote = %v, want %d canaries", name, u.Canary, u.AutoPromote, c.canaries)
		}
	}
}
