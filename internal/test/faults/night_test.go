package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/timeline"
)

// nightJob runs out of memory once it has a large cache and the file load exists. Its argument is the site's mark.
const nightJob = `job "shop" {
  constraint {
    attribute = "${node.unique.name}"
    value     = "w1"
  }
  group "g" {
    update { min_healthy_time = "1s" }
    restart {
      attempts = 100
      delay    = "1s"
    }
    task "t" {
      driver       = "exec"
      kill_timeout = "200ms"
      env { ` + Mark + ` = %q }
      config {
        command = "/bin/sh"
        args    = ["-c", "until [ -e /alloc/load ]; do sleep 0.1; done; echo filling the $CACHE cache >&2; x=x; while :; do x=$x$x; done"]
      }
      resources { memory = 16 }
    }
  }
}
`

// night is three servers and two workers, with a token for each of two people.
type night struct {
	*Site
	t       *testing.T
	servers []*Agent
	w1, w2  *Agent
	tokens  map[string]string
}

// TestNight plays a bad night. In the morning, with all agents restarted, the commands for the past tell each event.
func TestNight(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	n := newNight(t)
	dir := filepath.Join(t.TempDir(), "shop")
	must(0, os.Mkdir(dir, 0o755))
	must(0, os.WriteFile(filepath.Join(dir, "shop.hcl"), fmt.Appendf(nil, nightJob, n.Tag()), 0o644))
	n.as("ci", "apply", "-yes", dir)
	n.w1.Register(n.Script("agent", model.JobTypeSystem, "raw_exec", 1, Forever))
	n.w1.AwaitRunning("agent", 2)

	began := time.Now()
	n.as("ci", "env", "set", "-no-auto-rollback", "-m", "cache more", "shop", "CACHE=enormous") // the night comes long after the watch
	n.Await("the usage is recorded", 3*Patience, func() error { return n.says(`"Memory": \[[^\]]*[1-9]`, "stats", "-json", "shop") })
	n.w2.PowerOff()
	_, _ = n.w1.CLI("exec", "shop", "touch", "/alloc/load") // the task may die before the command has ended
	crash := n.awaitEvent("ran out of memory", 3)
	lost := n.awaitEvent("went down with the node", 0)
	n.as("ann", "stop", "-yes", "agent")
	n.as("ann", "start", "-detach", "agent")
	n.as("ann", "stop", "-yes", "-purge", "-m", "it keeps dying", "shop")
	former := must(n.w1.Leader())
	survivor, raise := behead(t, n.Site, n.servers)
	n.Await("another server leads", Patience, func() error {
		return n.says(`server s[^`+former.Name[1:]+`] became the leader`, "timeline", "-since", time.Unix(0, lost.Time).Format(time.RFC3339))
	})
	n.Await("the audit log misses the dead server", Patience, func() error { return n.says("server "+former.Name+" .*only it has its records", "audit") })
	raise()
	n.morning()

	story := n.as("ann", "timeline", "shop")
	at := func(e timeline.Event) string { return time.Unix(0, e.Time).Format("Mon Jan _2 15:04:05") }
	n.has(story, `ci +release 2 of shop began +"cache more"`, `ci +job shop changed to version 1: env CACHE`, "steppe +release 2 of shop went live",
		at(crash)+` +steppe +shop\[0\] on w1 ran out of memory \(the limit is 16 MB\) +\(\d+ times`, `\| filling the enormous cache`,
		`ann +job shop was purged +"it keeps dying"`)
	n.has(n.as("ann", "timeline"), "node w2 went down", at(lost)+` +steppe +agent\[0\] on w2 went down with the node`,
		`(?s)shop was purged.*server s[^`+former.Name[1:]+`] became the leader`)
	n.has(n.as("ann", "timeline", "agent"), "node w2 went down", "ann +job agent was stopped", "ann +job agent was started")

	// The timeline's own advice leads to the cause.
	logs := regexp.MustCompile(`steppe logs (shop) -since '(.*)' -until '(.*)'`).FindStringSubmatch(story)
	ps := regexp.MustCompile(`steppe ps -at '(.*)'`).FindStringSubmatch(story)
	if logs == nil || ps == nil {
		t.Fatal("the timeline suggests no next command")
	}
	n.has(n.as("ann", "logs", logs[1], "-since", logs[2], "-until", logs[3], "-grep", "cache"), "filling the enormous cache")
	n.has(n.as("ann", "ps", "-at", ps[1]), "shop .*w1")
	survivor.Env = n.w1.Env // the killed server has lost its last minutes of usage
	n.has(survivor.shows(t, "stats", "shop", "-since", "30d"), "Memory")
	audit := n.as("ann", "audit", "-since", began.Format(time.RFC3339))
	n.has(audit, `ci +app change +Name=shop`, `(?m)ann +job stop +JobID=agent +ok\n.* ann +job start +JobID=agent`, `ann +job purge +JobID=shop`)
}

func newNight(t *testing.T) *night {
	n := &night{Site: NewSite(t, Namespaces), t: t, tokens: map[string]string{}}
	n.servers = []*Agent{n.Agent("s1", ""), n.Agent("s2", ""), n.Agent("s3", "")}
	for _, a := range n.servers {
		a.Append(fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 3\n retry_join = [%q, %q]\n}\n",
			n.servers[0].Addr, n.servers[1].Addr))
	}
	n.w1, n.w2 = n.Agent("w1", clientOf(n.servers[0])), n.Agent("w2", clientOf(n.servers[0]))
	for _, a := range n.agents {
		a.Start()
	}
	n.Await("the cluster is complete", 2*Patience, func() error { return n.w1.Nodes(2) })
	n.Await("the feature level", Patience, func() error { _, err := n.w1.CLI("operator", "feature", "activate"); return err })
	root := must(n.w1.API.ACL().Bootstrap(t.Context(), "", true)).SecretID
	for _, a := range n.agents {
		a.API = must(api.New(api.Config{Address: a.URL(), Dial: n.dial, Token: root}))
	}
	for _, name := range []string{"ci", "ann"} {
		var token acl.Token
		must(n.w1.API.Put(t.Context(), "/v1/acl/token", nil, &acl.Token{Name: name, Type: acl.TokenManagement}, &token))
		n.tokens[name] = token.SecretID
	}
	return n
}

// as runs a command with a person's token, which later commands keep.
func (n *night) as(who string, args ...string) string {
	n.t.Helper()
	n.w1.Env = []string{"STEPPE_TOKEN=" + n.tokens[who]}
	return n.w1.shows(n.t, args...)
}

func (n *night) says(pattern string, args ...string) error {
	out, err := n.w1.CLI(args...)
	if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
		return fmt.Errorf("%v: %s", err, out)
	}
	return nil
}

func (n *night) has(out string, patterns ...string) {
	n.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			n.t.Errorf("the output lacks %s", pattern)
		}
	}
}

func (n *night) awaitEvent(text string, count int) (found timeline.Event) {
	n.Await("the timeline has: "+text, 3*Patience, func() error {
		out, err := n.w1.API.Timeline(short(), timeline.Query{}, nil)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(out.Events, func(e timeline.Event) bool { return strings.HasPrefix(e.Text, text) && e.Count >= count })
		if i < 0 {
			return fmt.Errorf("it has %q", seq.Map(out.Events, func(e timeline.Event) string { return e.Subject + " " + e.Text }))
		}
		found = out.Events[i]
		return nil
	})
	return found
}

// morning restarts all agents that are left.
func (n *night) morning() {
	left := append(slices.Clone(n.servers), n.w1)
	for _, a := range left {
		a.Signal(syscall.SIGTERM)
	}
	for _, a := range left {
		a.Start()
	}
	n.Await("all servers answer, and the worker", 2*Patience, func() error {
		audit, err := n.w1.API.Audit(short(), timeline.AuditQuery{})
		if err != nil || len(audit.Missing) > 0 {
			return fmt.Errorf("%v %v", audit, err)
		}
		if err := n.w1.Nodes(1); err != nil {
			return err
		}
		return n.says("filling", "logs", "shop", "-since", "1h")
	})
}
