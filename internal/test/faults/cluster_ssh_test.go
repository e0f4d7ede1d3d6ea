package faults

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

// One faulty machine keeps all from being changed. A connection that breaks while the cluster is founded does not lose its token.
func TestSSH(t *testing.T) {
	tier.CI(t, tier.Root, "openssh-client", "openssh-server", "sudo")
	t.Parallel()
	s := newSSHSite(t)
	a, b := s.machine("a"), s.machine("b")

	s.laptop.sh(`printf 'Host wrong\n HostKeyAlias a\n HostName %s\n StrictHostKeyChecking no\nHost unknown\n HostName %s\n' $0 $0 >>~/.ssh/config`, b.Addr)
	s.steppe(1, "IDENTIFICATION HAS CHANGED.*Error: root@wrong: ssh could not log in.*root@unknown: ssh could not.*root@10.213.77.1:1: ssh could not.*"+
		"Nothing was changed", "init", "root@a", "root@wrong", "root@unknown", "root@"+subnet+"1:1")
	b.sh(`printf '#!/bin/sh\necho Linux riscv64\n' >/usr/local/bin/uname; chmod +x /usr/local/bin/uname`)
	s.steppe(1, "root@b: it runs Linux riscv64", "init", "root@a", "root@b")
	b.sh(`[ $(/bin/uname -m) = x86_64 ] && other=aarch64 || other=x86_64; sed -i s/riscv64/$other/ /usr/local/bin/uname`)
	s.steppe(1, "root@b: it needs Steppe for Linux on a..64.*Give -from.*Nothing was changed", "init", "root@a", "root@b")
	b.sh("rm /usr/local/bin/uname")
	s.steppe(1, "is not an SSH destination", "init", "root@a", "--", "-oProxyCommand=false")
	s.steppe(1, "-no-start does not work over SSH", "init", "-no-start", "root@a")
	a.awaitState(false)

	s.steppe(0, "saved", "context", "create", "a", "-address", "https://other.test:4646")
	s.broken(a, "starting the cluster", a.begun(), "init", "deploy@a")
	s.steppe(1, "run steppe init deploy@a again", "node", "list", "-context", "a-2")
	a.cut()
	s.steppe(0, "The cluster runs on a. Your commands now use context a-2", "init", "deploy@a")
	a.awaitState(true)
	if logins := a.cut(); logins != 1 {
		t.Errorf("init has logged in %d times", logins)
	}
	s.steppe(0, `\na +false +https://other.test:4646.*\na-2 +true +SSH to deploy@a`, "context", "list")
	s.steppe(0, `\ba .*ready`, "node", "list")
	s.steppe(0, "a +server", "upgrade")
	s.steppe(1, "root@a: it belongs to another cluster.*Nothing was changed", "init", "root@b", "root@a")
	b.awaitState(false)
}

func newLongSSHSite(t *testing.T) (s *sshSite, a, b, c, d *sshMachine) {
	s = newSSHSite(t)
	return s, s.machine("a"), s.machine("b"), s.machine("c"), s.machine("d")
}

// awaitOutput waits until a script on the laptop prints a text.
func (s *sshSite) awaitOutput(want, script string) {
	s.t.Helper()
	s.Await(script, Patience, func() error {
		if out := s.laptop.sh("{ "+script+"; } 2>&1 || true", Binary); !strings.Contains(out, want) {
			return fmt.Errorf("got %q, want %q", out, want)
		}
		return nil
	})
}

// background starts a command of the laptop, and returns its first line that has a text. It ends with the laptop.
func (s *sshSite) background(text string, args ...string) string {
	cmd := s.laptop.run(append([]string{Binary}, args...)...)
	out := must(cmd.StdoutPipe())
	cmd.Stderr = cmd.Stdout
	must(0, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), text) {
			go cmd.Wait()
			return lines.Text()
		}
	}
	s.t.Fatalf("steppe %s has ended without %q", args[0], text)
	return ""
}

// One command makes a cluster, a second puts an app at its URL, and all else works while the API's port is closed.
func TestSSHCluster(t *testing.T) {
	tier.Accept(t, tier.Root, "openssh-client", "openssh-server", "sudo")
	t.Parallel()
	s, a, b, c, d := newLongSSHSite(t)
	// All servers have one private address that leads nowhere, or to themselves, as those of different providers may.
	for _, m := range []*sshMachine{a, b, c} {
		m.sh("ip addr flush dev eth0; ip addr add 192.168.9.9/32 dev eth0; ip addr add $0/24 dev eth0; ip route add default via $1", m.Addr, subnet+"1")
	}
	said := s.steppe(0, "reach it at "+a.Addr+".*The cluster runs on a, b, c", "init", "-context", "prod", "root@a", "deploy@b", "root@c")
	if logins := []int{a.cut(), b.cut(), c.cut()}; fmt.Sprint(logins) != "[1 1 1]" || strings.Count(said, "Password for sudo") != 1 {
		t.Errorf("the logins were %v", logins)
	}
	s.laptop.sh(`mkdir web; cp "$(command -v busybox)" web; echo hello >web/index.html
		printf 'FROM scratch\nCOPY . /\nEXPOSE 8080\nCMD ["/busybox", "httpd", "-f", "-v", "-p", "8080"]\n' >web/Dockerfile`)
	s.steppe(0, "http://web.test", "deploy", "-domain", "web.test", "-no-auto-rollback", "web")
	page := fmt.Sprintf("curl -skLm 5 --resolve web.test:80:%s --resolve web.test:443:%[1]s http://web.test/", b.Addr)
	s.awaitOutput("hello", page)
	s.awaitOutput("through", `echo through | "$0" exec web /busybox cat`)
	s.background("response:200", "logs", "-f", "web")
	console := s.checkTools()

	t.Log("a new machine gets the cluster's binary from a command line of another build")
	s.laptop.sh(`mkdir release; cp "$0" release/steppe; echo next >>release/steppe; cd release; sha256sum steppe >SHA256SUMS`, Binary)
	added := s.laptop.sh("release/steppe node add root@d")
	t.Log(added)
	if !strings.Contains(added, "Downloading the binary that the cluster runs") {
		t.Error("node add has not asked the cluster for its binary")
	}
	d.sh(`cmp "$0" /usr/local/bin/steppe`, Binary)
	s.steppe(0, "root@d: is a member already", "node", "add", "root@d")
	s.checkSecrets(said+added, a, b, c, d)

	t.Log("an upgrade goes on after a broken connection")
	var tried bool
	if code, out := s.typed(func(sofar string) {
		if !tried && strings.Contains(sofar, "Each has checked") {
			tried = a.cut() > 0
		}
	}, "upgrade", "release/steppe"); code != 1 || !strings.Contains(out, "Run the command again") {
		t.Fatalf("got exit %d", code)
	}
	s.steppe(0, "matches SHA256SUMS.*Version .* runs on . . . d", "upgrade", "release/steppe")
	d.sh(`cmp "$0" /usr/local/bin/steppe`, filepath.Join(s.laptop.dir, "release/steppe"))
	s.awaitOutput("hello", page)
	s.awaitOutput(`"web"`, console) // it has connected again

	t.Log("another laptop's context, and the loss of the first server")
	s.steppe(0, "saved", "context", "create", "second", "-ssh", "deploy@c")
	s.steppe(1, "[Pp]ermission denied", "node", "list", "-context", "second")
	s.steppe(1, "needs a management token", "node", "add", "-context", "second", "root@d")
	s.Cut(a.Agent)
	s.awaitOutput("root@a does not answer, so deploy@b is used", `"$0" node list`)
}

// checkTools uses the console and, if it is installed, kubectl. It returns a script that asks the console for the jobs.
func (s *sshSite) checkTools() (console string) {
	address, code, _ := strings.Cut(s.background("?ott=", "ui", "-show-url"), "/ui/?ott=")
	exchanged := s.laptop.sh(`curl -s -d "{\"OneTimeSecretID\": \"$1\"}" "$0/v1/acl/token/onetime/exchange"`, address, code)
	secret := regexp.MustCompile(`"SecretID":"(\w+)"`).FindStringSubmatch(exchanged)[1]
	console = fmt.Sprintf("curl -s -H 'X-Nomad-Token: %s' %s/v1/jobs", secret, address)
	s.awaitOutput(`"web"`, console)

	s.steppe(0, "https://127.0.0.1:16443", "kubeconfig", "-merge", "-port", "16443")
	s.awaitOutput(`"token"`, `"$0" __kubectl prod 16443 | cat`) // cat would wait for a tunnel that held the pipe
	s.awaitOutput("gitVersion", "curl -sk https://127.0.0.1:16443/version")
	if _, err := exec.LookPath("kubectl"); err == nil {
		s.awaitOutput("Running", "kubectl get pods")
	}
	return console
}

// checkSecrets demands that each join had its own token, and that no secret is in the output or in a log.
func (s *sshSite) checkSecrets(said string, machines ...*sshMachine) {
	var tokens []join.Token
	must(0, json.Unmarshal([]byte(s.steppe(0, "", "join-token", "list", "-json")), &tokens))
	for _, token := range tokens {
		if !token.SingleUse || token.Uses != 1 || len(tokens) != len(machines)-1 {
			s.t.Errorf("of %d join tokens, one is %+v", len(tokens), token)
		}
	}
	for _, m := range machines {
		said += m.sh("cat *.log /var/lib/steppe/agent.log; cat /proc/[0-9]*/cmdline 2>/dev/null || true")
	}
	contexts := must(os.ReadFile(filepath.Join(s.laptop.dir, "root/.config/steppe/contexts.json")))
	operators := regexp.MustCompile(`"Token": "(.+)"`).FindSubmatch(contexts)[1]
	if found := regexp.MustCompile(`steppe-(server|client)-\w{40}|` + sudoPassword + "|" + string(operators)).FindString(said); found != "" {
		s.t.Errorf("a secret has leaked: %s", found)
	}
}

// The same command is run again and again, and gets one step further before a connection breaks.
func TestSSHBreaks(t *testing.T) {
	tier.Accept(t, tier.Root, "openssh-client", "openssh-server", "sudo")
	t.Parallel()
	s, a, b, c, d := newLongSSHSite(t)
	command, now := []string{"init", "root@a", "deploy@b", "root@c"}, func() {}
	untouched := func() {
		t.Helper()
		for _, m := range []*sshMachine{a, b, c} {
			m.awaitState(false)
		}
		if out := s.steppe(0, "", "context", "list"); strings.Contains(out, "SSH") {
			t.Fatal("a context is left")
		}
	}
	for _, at := range []string{"Password for sudo", "root@c: connecting", "deploy@b: sending", "deploy@b: checking"} {
		s.broken(b, at, now, command...)
		untouched()
	}

	t.Log("a closed port is found before anything is changed")
	c.sh("nft add rule inet closed in tcp dport 4648 drop")
	s.steppe(1, "root@c: the other machines do not reach it.*:4648.*Nothing was changed", command...)
	c.sh("nft flush chain inet closed in")
	untouched()

	t.Log("an agent that does not start leaves nothing")
	s.laptop.sh(`echo 'client { alloc_dir = "/proc/none" }' >faulty.hcl`)
	s.steppe(1, "root@a: .*What was begun on this machine is removed", "init", "-with", "faulty.hcl", "root@a")
	untouched()

	t.Log("a machine that has begun finishes by itself")
	s.broken(a, "starting the cluster", a.begun(), command...)
	a.awaitState(true)
	s.broken(b, "deploy@b: joining", b.begun(), command...)
	b.awaitState(true)
	c.awaitState(false)

	t.Log("or, if it is killed too, is finished by the next run")
	s.broken(c, "root@c: joining", func() {
		c.sh(`until [ -e /var/lib/steppe/agent.log ]; do sleep 0.01; done
			for p in /proc/[0-9]*; do if grep -qsa '__[s]sh' $p/cmdline; then kill -9 ${p#/proc/}; fi; done`)
	}, command...)
	s.broken(c, "Running steppe doctor", now, command...)
	s.steppe(0, "deploy@b: is a member already.*The cluster runs on a, b, c", command...)
	c.awaitState(true)
	if out := s.steppe(0, "", "node", "list"); strings.Count(out, "\n") != 4 || strings.Count(out, "ready") != 3 {
		t.Error("want three nodes")
	}
	s.steppe(0, `^Name[^\n]*\ndefault[^\n]*\na +true +SSH to root@a,deploy@b,root@c [^\n]*\n$`, "context", "list")

	t.Log("a machine of another cluster stays there")
	s.steppe(0, "steppe context use a", "init", "root@d")
	d.awaitState(true)
	s.steppe(1, "root@d: it belongs to another cluster.*Nothing was changed", "node", "add", "-context", "a", "root@d")
	s.steppe(1, "root@d: it belongs to another cluster.*Nothing was changed", append(command, "root@d")...)
	s.steppe(1, "context a exists", "init", "-context", "a", "root@d")
}
