package faults

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/regions"
)

const spreadJob = `variable "v" {}
variable "broken" { default = "nowhere" }
job "web" {
  multiregion {
    strategy {
      max_parallel = 1
      on_failure   = "fail_all"
    }
    region "eu" {}
    region "us" { count = 2 }
    region "ap" {}
  }
  update {
    max_parallel      = 2
    min_healthy_time  = "200ms"
    progress_deadline = "0s" # the first unhealthy instance fails the deployment
    auto_revert       = true
  }
  group "g" {
    count = 0
    restart { attempts = 0 }
    network {
      port "http" { to = 80 }
    }
    service {
      name      = "web"
      port      = "http"
      node_port = 8080
      failover  = ["us", "eu"]
      check {
        type     = "http"
        path     = "/health"
        interval = "1s"
        timeout  = "5s"
      }
    }
    task "t" {
      driver = "docker"
      config {
        image   = "` + webImage + `"
        command = "web"
        args    = ["$${meta.port_${var.broken}}"]
        ports   = ["http"]
      }
      env = { %s = %q, VERSION = var.v }
    }
  }
}`

// spread is three regions of one machine each, which init and join -federate have made.
type spread struct {
	secured
	t          *testing.T
	eu, us, ap *Agent
	file       string
}

func newSpread(t *testing.T) *spread {
	site := NewSite(t, Namespaces)
	s := &spread{t: t, eu: site.Agent("eu", ""), us: site.Agent("us", ""), ap: site.Agent("ap", ""), file: filepath.Join(site.dir, "web.hcl")}
	s.secured = secured{Site: site, server: s.eu}
	must(0, os.WriteFile(s.file, fmt.Appendf(nil, spreadJob, Mark, site.tag), 0o600))
	for _, a := range s.all() {
		// The job's variable "broken" chooses its port from these. In each region, the one with the region's name does not work.
		meta := "client {\n meta {\n port_nowhere = \"80\"\n port_eu = \"80\"\n port_us = \"80\"\n port_ap = \"80\"\n }\n}\n"
		must(0, os.WriteFile(filepath.Join(site.dir, "with.hcl"), []byte(strings.Replace(meta, a.Name+` = "80"`, a.Name+` = "none"`, 1)), 0o600))
		args := []string{"init", "-region", a.Name}
		if a != s.eu {
			args = []string{"join", "-federate", "-region", a.Name, s.eu.Addr, s.token(join.Options{Role: join.Server}).Secret}
		}
		a.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(must(s.setUp(a, args...)))[1])
	}
	return s
}

func (s *spread) all() []*Agent { return []*Agent{s.eu, s.us, s.ap} }

// says runs a command in eu, and checks its success and a pattern of its output.
func (s *spread) says(ok bool, pattern string, args ...string) {
	s.t.Helper()
	if out, err := s.eu.CLI(args...); (err == nil) != ok || !regexp.MustCompile(pattern).MatchString(out) {
		s.t.Fatalf("steppe %v: %v, want %q in:\n%s", args, err, pattern, out)
	}
}

// runs checks the version that each region has, and how many it has had.
func (s *spread) runs(want string) {
	s.t.Helper()
	var got []string
	for _, a := range s.all() {
		versions, _, _ := a.API.Jobs().Versions(short(), "web", nil)
		got = append(got, strings.Join(seq.Map(versions, func(v *model.Job) string { return v.TaskGroups[0].Tasks[0].Env["VERSION"] }), ""))
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("the regions have had the versions %q, newest first; want %q", got, want)
	}
}

func (s *spread) settled() {
	for _, a := range s.all() {
		s.Await("the deployment in "+a.Name+" ends", Patience, func() error {
			if d, _, err := a.API.Jobs().Deployment(short(), "web", nil); err != nil || d.Active() {
				return fmt.Errorf("%v, %v", d, err)
			}
			return nil
		})
	}
}

// TestOneAppInThreeRegions takes a job with a loaded image through good, bad and interrupted rollouts, and fails its service over.
func TestOneAppInThreeRegions(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newSpread(t)
	s.oneLogin()
	program := buildGuest(t, "web")
	must(0, WriteImage(program+".tar", webImage, program))
	s.says(true, "loaded", "image", "load", program+".tar")

	s.says(true, `(?s)eu: .*runs: 1 of 1.*us: The image .* is copied.*runs: 2 of 2.*ap: .*runs: 1 of 1`, "run", "-var", "v=1", s.file)
	s.failover()
	s.says(false, `us: Not started`, "run", "-var", "v=2", "-var", "broken=eu", s.file)
	s.runs("121 1 1")
	s.settled()
	s.says(false, `(?s)eu: Reverting.*ap: Not started`, "run", "-var", "v=3", "-var", "broken=us", s.file)
	s.runs("13121 131 1")
	s.settled()
	s.interrupted()
	s.says(true, `(?s)eu: Going back to rollout 1.*ap: Going back to rollout 1`, "job", "revert", "web")
	s.runs("141312 14131 141") // six versions are kept
	s.says(true, `(?s)eu: .*is stopped.*us: .*is stopped.*ap: .*is stopped`, "stop", "web")
	s.changedVariable()
}

// changedVariable changes nothing but a variable of a project, and takes that back.
func (s *spread) changedVariable() {
	dir := filepath.Join(s.dir, "shop")
	compose := fmt.Sprintf("services:\n  front:\n    image: %s\n    command: [web, \"80\"]\n    env_file: a.env\n    environment: {%s: %q}\n",
		webImage, Mark, s.tag)
	must(0, os.Mkdir(dir, 0o700))
	must(0, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(compose), 0o600))
	for _, value := range []string{"1", "2"} {
		must(0, os.WriteFile(filepath.Join(dir, "a.env"), []byte("PASSWORD=pw"+value), 0o600))
		s.says(true, "rollout "+value, "apply", "-regions", "eu,us", dir)
	}
	s.says(false, "give -regions eu,us", "apply", dir)
	s.says(true, `(?s)eu: v3 is live.*us: v3 is live`, "rollback", "shop")
	s.says(true, `(?s)eu: v4 is live.*us: v4 is live`, "env", "set", "-secret", "shop", "KEY=leaked")
	s.says(true, "for region eu alone, and shop also runs in us", "env", "set", "-region", "eu", "-secret", "shop", "KEY=new")
	s.says(true, "other secrets than eu", "job", "status", "front")
	s.says(false, "different settings", "rollback", "shop")
	s.says(true, "has left out us", "apply", "-regions", "eu", dir)
	s.says(false, "give -regions eu,us", "apply", dir)
	s.says(true, `(?s)eu: .*is stopped.*us: .*is stopped`, "stop", "front")
}

func (s *spread) oneLogin() {
	s.says(false, `region "us": ACL token not found`, "run", "-var", "v=1", s.file)
	for _, a := range []*Agent{s.us, s.ap} {
		s.Await(a.Name+" follows", Patience, func() error {
			_, err := a.API.Regions().Follow(short(), regions.Follow{Source: "eu"})
			return err
		})
	}
	s.Await("all regions know each other", regionPatience, func() error {
		_, err := s.us.API.WithRegion("ap").Regions().Status(short(), "")
		if err != nil && model.CodeOf(err) == model.CodeDenied {
			return nil
		}
		return err
	})
	s.says(false, `region "moon": no such region`, "apply", "-regions", "eu,moon", "-var", "v=1", s.file)
	s.runs("  ")

	token := must(s.eu.API.ACL().Tokens().Put(short(), &acl.Token{Type: acl.TokenManagement, Global: true}))
	works := func(want bool) func() error {
		return func() error {
			for _, a := range s.all() {
				config := a.API.Config()
				config.Token = token.SecretID
				if _, _, err := must(api.New(config)).Jobs().List(short(), nil); (err == nil) != want {
					return fmt.Errorf("in %s: %v", a.Name, err)
				}
			}
			return nil
		}
	}
	s.Await("a new token works everywhere", Patience, works(true))
	s.says(true, "", "acl", "token", "delete", token.AccessorID)
	s.t.Log("a deleted token fails everywhere after", s.Await("a deleted token fails everywhere", Patience, works(false)))
}

// failover makes the instances of eu and then of us unhealthy. The two regions name each other.
func (s *spread) failover() {
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: s.dial, DisableKeepAlives: true}}
	get := func(address, path string) string {
		response, err := client.Get("http://" + address + path)
		if err != nil {
			return ""
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return string(text)
	}
	instances := func(a *Agent) (allocs, addresses []string) {
		all, _, err := a.API.Services().Get(short(), "web", nil)
		for _, i := range must(all, err) {
			allocs, addresses = append(allocs, i.AllocID), append(addresses, i.Route.Remote)
		}
		return allocs, addresses
	}
	tell := func(addresses []string, path string) {
		for _, address := range addresses {
			get(address, path)
		}
	}
	reaches := func(what string, from *Agent, allocs ...string) time.Duration {
		return s.Await(what, Patience, func() error {
			for range 5 {
				if got := get(from.Addr+":8080", "/"); !slices.Contains(allocs, got) {
					return fmt.Errorf("reached %q", got)
				}
			}
			return nil
		})
	}
	inEU, atEU := instances(s.eu)
	inUS, atUS := instances(s.us)
	reaches("eu serves itself", s.eu, inEU...)
	began := time.Now()
	tell(atEU, "/sick")
	reaches("eu fails over", s.eu, inUS...)
	s.t.Log("the service has failed over after", time.Since(began))
	tell(atUS, "/sick")
	reaches("eu leads nowhere", s.eu, "")
	reaches("us leads nowhere", s.us, "")
	tell(atEU, "/well")
	reaches("eu comes back", s.eu, inEU...)
	reaches("us fails over", s.us, inEU...)
	tell(atUS, "/well")
	reaches("us comes back", s.us, inUS...)
}

// interrupted cuts us off in the middle of a rollout, and kills the command.
func (s *spread) interrupted() {
	run := s.eu.command(false, "run", "-var", "v=4", s.file)
	run.Env = append(append(os.Environ(), "STEPPE_ADDR="+s.eu.URL()), s.eu.Env...)
	must(0, run.Start())
	s.Await("eu begins", Patience, func() error {
		if job, _, err := s.eu.API.Jobs().Get(short(), "web", nil); err != nil || job.Rollout() != 4 {
			return fmt.Errorf("rollout %d, %v", job.Rollout(), err)
		}
		return nil
	})
	must(0, run.Process.Kill())
	_ = run.Wait() // it was killed
	s.Cut(s.us)
	s.says(true, `(?s)eu +4 .*us +- .*unreachable.*ap +1 \(behind\).*run its command again`, "job", "status", "-short", "web")
	s.Heal(s.us)
	s.Await("us is back", regionPatience, func() error {
		_, err := s.eu.API.WithRegion("us").Regions().Status(short(), "")
		return err
	})
	s.says(true, `rollout 4:`, "run", "-var", "v=4", s.file)
	s.runs("413121 4131 41")
}
