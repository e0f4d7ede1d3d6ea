package tenancy_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/idrange"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestNoJobEscapesTheRuleOnUserNamespaces(t *testing.T) {
	type config = map[string]any
	rule := &tenancy.Namespace{Capabilities: &tenancy.Capabilities{UserNamespaces: true}}
	for _, c := range []struct {
		driver  string
		config  config
		refused string
	}{
		{"docker", nil, ""},
		{"podman", config{"userns": "auto", "volumes": []string{"local/a:/a", "data:/b"}}, ""},
		{"container", config{"network_mode": "none", "cap_add": []string{"net_admin"}}, ""},
		{"exec", nil, `driver "exec"`},
		{"cri", nil, `driver "cri"`},
		{"docker", config{"userns": false}, "cannot turn it off"},
		{"docker", config{"userns_mode": "${meta.mode}"}, "cannot turn it off"},
		{"docker", config{"privileged": "${meta.root}"}, "privileged"},
		{"docker", config{"group_add": []string{"100000"}}, "the user or group 100000"},
		{"docker", config{"pid_mode": "host"}, "pid_mode"},
		{"docker", config{"network_mode": "host"}, "the node's network"},
		{"docker", config{"cap_add": []string{"NET_ADMIN"}}, "NET_ADMIN"},
		{"docker", config{"volumes": []string{"/etc:/host"}}, "a mount of /etc"},
		{"docker", config{"devices": []string{"/dev/sda"}}, "/dev/sda"},
	} {
		job := &model.Job{TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{{Name: "t", Driver: c.driver, Config: c.config}}}}}
		got := strings.Join(rule.Violations(job), "; ")
		if !strings.Contains(got, c.refused) || (got == "") != (c.refused == "") || rule.MapsUsers(job) != (got == "") {
			t.Errorf("%s %v: %q, mapped: %v; want %q", c.driver, c.config, got, rule.MapsUsers(job), c.refused)
		}
		if new(tenancy.Namespace).MapsUsers(job) {
			t.Errorf("%s %v is mapped without the rule", c.driver, c.config)
		}
	}
}

func TestAdmittedIDsAreThoseOfANodesRange(t *testing.T) {
	for id, fits := range map[int]bool{idrange.Size - 1: true, idrange.Size: false} {
		problem := tenancy.UserNamespaceProblem(&model.TaskGroup{}, &model.Task{Driver: "docker", User: strconv.Itoa(id)})
		if (problem == "") != fits {
			t.Errorf("user %d: %q", id, problem)
		}
	}
}
