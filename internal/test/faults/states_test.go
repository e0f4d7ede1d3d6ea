package faults

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// stateJob has the blanks for a name, a script, more of the task and more of the service. $WEB listens on the service's port.
const stateJob = `job "%[1]s" {
  group "g" {
    update {
      order            = "auto"
      min_healthy_time = "100ms"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }
    network {
      port "http" {}
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "sh"
        args    = ["-c", %[2]q]
      }
      env = { MARK, WEB = "PROGRAM ${NOMAD_PORT_http}" }
      %[3]s
      resources {
        cpu    = 20
        memory = 32
      }
      service {
        name = "%[1]s"
        port = "http"
        route { host = "%[1]s.test" }
        %[4]s
      }
    }
  }
}`

// stateFollower starts only once the job in its blank is healthy.
const stateFollower = `job "after-%[1]s" {
  type = "batch"
  group "g" {
    depends_on "first" { job = "%[1]s" }
    task "t" {
      driver = "raw_exec"
      config { command = "true" }
      env = { MARK }
    }
  }
}`

func scriptCheck(script, interval string) string {
	return fmt.Sprintf("check {\n type = \"script\"\n command = \"sh\"\n args = [\"-c\", %q]\n interval = %q\n timeout = %[2]q\n}", script, interval)
}

// The lasting states of an instance. status is a text of steppe job status once it has come about.
var instanceStates = []struct {
	name, script, task, service, status string
	serves                              bool
}{
	{name: "plain", script: "exec $WEB", serves: true},
	{name: "passes", script: "exec $WEB", service: scriptCheck("true", "1s"), serves: true},
	{name: "warm", script: "exec $WEB", task: `post_start { command = "true" }`, serves: true},
	{name: "fails", script: "exec $WEB", service: scriptCheck("exit 2", "1s"), status: "unhealthy"},
	{name: "undecided", script: "exec $WEB", service: scriptCheck("sleep 500", "10m"), status: "has not passed yet"},
	{name: "closed", script: "exec sleep 500", status: "starting"},
	{name: "closed-passes", script: "exec sleep 500", service: scriptCheck("true", "1s"), status: "starting"},
	{name: "closed-again", script: "timeout 2 $WEB; exec sleep 500", status: "any more"},
	{name: "warming", script: "exec $WEB", task: "post_start {\n command = \"sleep\"\n args = [\"500\"]\n}", status: "post_start"},
	{name: "waits", script: "exec $WEB", task: "template {\n data = \"{{key `missing`}}\"\n destination = \"local/f\"\n}", status: "have not started"},
	{name: "restarts", script: "exit 3", task: "restart { delay = \"10m\" }", status: "restarting"},
	{name: "failed", script: "exit 3", task: "restart { attempts = 0 }", status: "exit code 3"},
}

// TestStatusesAgreeWithVisitors asks a visitor, the statuses and a dependent job about each state.
func TestStatusesAgreeWithVisitors(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newEmptyShop(t, OnlyIPv4)
	web := buildGuest(t, "web")
	for _, state := range instanceStates {
		s.run(strings.Replace(fmt.Sprintf(stateJob, state.name, state.script, state.task, state.service), "PROGRAM", web, 1))
	}
	awaitOutput(s.Site, s.nodes[0], "any more", "job", "status", "closed-again")
	for _, state := range instanceStates {
		s.run(fmt.Sprintf(stateFollower, state.name))
	}
	visitor := s.visitor(s.nodes[0], nil, false)
	for _, state := range instanceStates {
		if state.serves {
			awaitOutput(s.Site, s.nodes[0], "= complete", "job", "status", "after-"+state.name)
		} else {
			awaitOutput(s.Site, s.nodes[0], state.status, "job", "status", state.name)
		}
	}
	for _, state := range instanceStates {
		appStatus, unwell := s.nodes[0].CLI("app", "status", "-check", state.name)
		jobStatus, follower := s.cli("job", "status", state.name), s.cli("job", "status", "after-"+state.name)
		for who, says := range map[string]bool{
			"a visitor":         visit(visitor, "http://"+state.name+".test/") == nil,
			"job status":        regexp.MustCompile(`Status += (.*)`).FindStringSubmatch(jobStatus)[1] == "running",
			"app status -check": unwell == nil,
			"route status":      strings.Contains(s.cli("route", "status", state.name), "= 1/1"),
			"a dependent":       strings.Contains(follower, "= complete"),
		} {
			if says != state.serves {
				t.Errorf("%s: according to %s, that it serves is %t\n%s\n%s", state.name, who, says, jobStatus, appStatus)
			}
		}
	}
}
