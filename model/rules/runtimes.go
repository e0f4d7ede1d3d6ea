package rules

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// runtimes checks the tasks that run in a pod of another runtime. A handler such as gVisor's takes the group's whole
// network, so that a task outside of its sandbox would have none.
func (c *checker) runtimes(p model.Path, g *model.TaskGroup) {
	var first *model.Task
	var shared string
	for _, t := range g.Tasks {
		if t == nil {
			continue
		}
		config := p.Label("task", t.Name).Attr("config")
		handler, inPod := footprint.Handler(t.Driver, t.Config)
		if first == nil {
			first, shared = t, handler
		}
		switch {
		case strings.Trim(handler, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") != "":
			c.add(config.Key("runtime"), fmt.Sprintf("runtime %.60q is not the name of a handler", handler),
				`such as "runsc", and without ${...}, because it decides where the task is placed`)
		case handler != shared:
			c.add(config.Key("runtime"), fmt.Sprintf("the tasks %q and %q have different runtimes, but their group is one pod", first.Name, t.Name),
				"the same runtime in each task, or a group for each runtime")
		}
		if !inPod {
			continue
		}
		for _, r := range footprint.RefusedInPod(t.Config) {
			c.add(config.Key(r.Setting), r.Why, "")
		}
	}
}
