package admit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestDebugTaskGivesNoMoreRights(t *testing.T) {
	s := newStage()
	s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "strict", Capabilities: &tenancy.Capabilities{NoRoot: true}}})
	type config = map[string]any
	for _, c := range []struct {
		namespace     string
		beside, asked config
		may           acl.Capability
		want          string
	}{
		{"default", config{}, config{"pid_mode": "task:t"}, acl.AllocExec, "<nil>"},
		{"default", config{"userns": true}, config{"network_mode": "host"}, acl.SubmitJob, "user namespace cannot have"},
		{"default", config{}, config{"pid_mode": "task:none"}, acl.AllocExec, `no task "none"`},
		{"default", config{}, config{"volumes": []any{"data:/data"}}, acl.SubmitJob, `the setting "volumes"`},
		{"default", config{}, config{"cap_add": []any{"sys_ptrace"}}, acl.AllocExec, "submit-job"},
		{"default", config{}, config{"cap_add": []any{"sys_ptrace"}}, acl.SubmitJob, "<nil>"},
		{"default", config{}, config{"privileged": true}, acl.SubmitJob, "alloc-node-exec"},
		{"default", config{"privileged": true}, config{"pid_mode": "task:t"}, acl.SubmitJob, "alloc-node-exec"},
		{"default", config{"runtime": "runsc"}, config{}, acl.SubmitJob, "use kubectl exec"},
		{"strict", config{}, config{}, acl.SubmitJob, "no_root"},
	} {
		job := web()
		job.Namespace, job.NodePool = c.namespace, model.DefaultNodePool
		job.TaskGroups[0].Tasks[0].Driver, job.TaskGroups[0].Tasks[0].Config = "docker", c.beside
		job.Canonicalize()
		who := &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: c.namespace, Capabilities: []acl.Capability{c.may}}}}
		a := &model.Allocation{Namespace: c.namespace, Job: job, TaskGroup: "g"}
		asked := &model.Task{Name: "look", Driver: "raw_exec", Config: c.asked, Templates: []*model.Template{model.NewTemplate()}}
		got, err := debugTask(rpc.WithPrincipal(t.Context(), who), s.Store.Snapshot(), a, asked)
		if !strings.Contains(fmt.Sprint(err), c.want) || err == nil && (got.Driver != "docker" || got.Templates != nil) {
			t.Errorf("%v beside %v: got %+v and %v, want %s", c.asked, c.beside, got, err, c.want)
		}
	}
}
