package faults

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

// gitShop is a cluster with access control, and a git server that has the site's repository.
type gitShop struct {
	*shop
	repo string
	hook repos.Connected
}

func newGitShop(t *testing.T) *gitShop {
	s := &gitShop{shop: newEmptyShop(t, OnlyIPv4), repo: t.TempDir()}
	program := buildGuest(t, "sh")
	s.must(WriteImage(program+".tar", siteImage, program))
	s.cli("image", "load", program+".tar")
	s.cli("network", "enable", "-range", networkRange)
	s.cli("ingress", "set", "-domain", "test")
	s.sh(`git init -qb main web; cd web; git config user.name t; git config user.email t@example.com`)
	s.commit("ENV VERSION=1", "")
	return s
}

func (s *gitShop) secure() {
	token := must(s.nodes[0].API.ACL().Bootstrap(short(), "", true)).SecretID
	for _, a := range s.nodes {
		a.Env = append(a.Env, "STEPPE_TOKEN="+token)
		a.API = must(api.New(api.Config{Address: a.URL(), Dial: s.dial, Token: token}))
	}
}

func (s *gitShop) sh(script string) string {
	s.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = s.repo, []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s *gitShop) commit(line, options string) string {
	text := fmt.Sprintf("FROM %s\n%s\nENV %s=%s\nEXPOSE 80\nCMD [\"sh\"]\n", siteImage, line, Mark, s.tag)
	s.must(os.WriteFile(s.repo+"/web/Dockerfile", []byte(text), 0o600))
	return s.sh("cd web; git add .; git commit -qm Change " + options + "; git rev-parse HEAD")
}

func (s *gitShop) listen() net.Listener {
	l := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", subnet+"1:0") }))
	s.t.Cleanup(func() { l.Close() })
	return l
}

func (s *gitShop) serveHTTP() string {
	l := s.listen()
	go http.Serve(l, &cgi.Handler{Path: "/usr/bin/env", Args: []string{"git", "http-backend"},
		Env: []string{"GIT_PROJECT_ROOT=" + s.repo, "GIT_HTTP_EXPORT_ALL=1"}})
	return "http://" + l.Addr().String() + "/web"
}

// serveSSH starts sshd for each connection, with a /run of its own.
func (s *gitShop) serveSSH() string {
	l := s.listen()
	s.sh(`ssh-keygen -qt ed25519 -N '' -f host; printf '%s\n' "HostKey $PWD/host" "AuthorizedKeysFile $PWD/keys" 'StrictModes no' 'UsePAM yes' >sshd.conf`)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			socket := must(conn.(*net.TCPConn).File())
			cmd := exec.Command("unshare", "-mn", "sh", "-ec", "mount -t tmpfs tmpfs /run; mkdir /run/sshd; exec /usr/sbin/sshd -i -f $0/sshd.conf", s.repo)
			cmd.Stdin, cmd.Stdout = socket, socket
			_ = cmd.Run()
			socket.Close()
			conn.Close()
		}
	}()
	return "ssh://root@" + l.Addr().String() + s.repo + "/web"
}

func (s *gitShop) fails(want string, args ...string) string {
	s.t.Helper()
	out, err := s.nodes[0].CLI(args...)
	if err == nil || !strings.Contains(out, want) {
		s.t.Fatalf("%v: got %v, want a failure with %q:\n%s", args, err, want, out)
	}
	return out
}

func (s *gitShop) prints(want string, args ...string) {
	s.t.Helper()
	awaitOutput(s.Site, s.nodes[0], want, args...)
}

func (s *gitShop) callHook(header, value string, want int) {
	s.t.Helper()
	r := must(http.NewRequest(http.MethodPost, s.nodes[1].URL()+s.hook.HookPath, strings.NewReader("{}")))
	r.Header.Set(header, value)
	resp := must(s.http.Do(r))
	resp.Body.Close()
	if resp.StatusCode != want {
		s.t.Fatalf("the webhook answers %s with %s, want %d", header, resp.Status, want)
	}
}

func (s *gitShop) signature() string {
	mac := hmac.New(sha256.New, []byte(s.hook.HookSecret))
	mac.Write([]byte("{}"))
	return fmt.Sprintf("%x", mac.Sum(nil))
}

// pushed calls the webhook, and waits until the cluster knows a commit.
func (s *gitShop) pushed(commit string) {
	s.t.Helper()
	s.callHook("X-Hub-Signature-256", "sha256="+s.signature(), http.StatusOK)
	s.prints(commit, "git", "status", "-json", "web")
}

func (s *gitShop) serves(commit, page string) {
	s.t.Helper()
	s.pushed(commit)
	s.cli("git", "logs", "web")
	s.ended(apps.Live, page)
}

func TestGit(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newGitShop(t)
	s.deployOnce()
	roots := s.ingressAuthority()
	s.served(roots, "https://web.test/")
	watch := []string{"deploy", s.serveHTTP(), "-watch", "main", "-previews", "-public-previews", "-build-memory", "128", "-json"}
	s.fails("previews need access control", watch...)
	s.secure()
	out := s.cli(watch...)
	s.must(json.Unmarshal([]byte(out[strings.Index(out, "\n{"):]), &s.hook))
	s.callHook("X-Hub-Signature-256", "sha256=00", http.StatusForbidden)
	s.callHook("X-Gitlab-Token", "", http.StatusForbidden)
	s.callHook("X-Gitlab-Token", s.hook.HookSecret, http.StatusOK)
	s.visitDuring(roots, func() {
		s.serves(s.commit("ENV VERSION=2", ""), "2 production")

		t.Log("history is rewritten, and the leader dies during that deploy")
		forced := s.commit("ENV VERSION=3", "--amend")
		s.pushed(forced)
		s.killLeader()
		s.serves(forced, "3 production")

		t.Log("a rollback outlasts the checks that find a preview")
		s.cli("rollback", "web")
		s.prints("changed since, by v", "git", "list")
		s.fails("push there", "deploy", "-build-memory", "128", s.repo+"/web")
		s.preview()
		s.ended(apps.Live, "2 production")

		s.pushed(s.commit("COPY missing /", ""))
		s.fails("Dockerfile:2", "git", "logs", "web")
		s.prints("commit_failed", "alert", "list", "-json")
		s.ended(apps.Live, "2 production")

		s.pushed(s.commit("ENV VERSION=crash", ""))
		s.fails("the last words", "git", "logs", "web")
		s.ended(apps.Failed, "2 production")
	})
	s.Await("the preview has gone with its branch", Patience, func() error {
		if out := s.cli("namespace", "list"); strings.Contains(out, "preview") {
			return fmt.Errorf("the namespaces are %s", out)
		}
		return nil
	})

	s.protectedPreview()

	t.Log("the watch ends with its token")
	token := strings.Fields(s.cli("acl", "token", "create", "-type", "management", "-t", "{{.SecretID}} {{.AccessorID}}"))
	s.cli(append(watch, "-detach", "-token", token[0])...)
	s.cli("acl", "token", "delete", token[1])
	s.callHook("X-Gitlab-Token", s.hook.HookSecret, http.StatusOK)
	s.prints("steppe deploy -namespace default -name web", "alert", "list", "-json")
}

func (s *gitShop) deployOnce() {
	deploy := []string{"deploy", s.serveHTTP(), "-e", "TOKEN=production", "-build-memory", "128"}
	if _, err := os.Stat("/usr/sbin/sshd"); err != nil { // make does not install it, because its package starts a server
		s.t.Log("SSH is not tested: install openssh-server")
	} else {
		deploy[1] = s.serveSSH()
		_, key, _ := strings.Cut(s.fails("Add this read-only key", deploy...), "to the repository:\n")
		s.must(os.WriteFile(s.repo+"/keys", []byte(key), 0o600))
		s.sh(`rm host; ssh-keygen -qt ed25519 -N '' -f host`)
		s.fails("host key has changed", deploy...)
		deploy = append(deploy, "-new-host-key")
	}
	s.cli(deploy...)
	s.ended(apps.Live, "1 production")

	s.t.Log("the repository's files cannot read the task's token")
	s.sh(`cd web; ln -sf /proc/self/environ Dockerfile; git commit -qam Link`)
	s.fails("permission denied", "git", "sync", "web")
	s.sh("git -C web reset -q --hard HEAD~")
	s.cli("git", "delete", "web")
}

func (s *gitShop) previewServes(page string) {
	s.t.Helper()
	s.Await("the preview serves "+page, Patience, func() error {
		resp, err := s.visitor(s.nodes[0], nil, false).Get("http://fix--web.test/")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if got := string(must(io.ReadAll(resp.Body))); got != page {
			return fmt.Errorf("it serves %q", got)
		}
		return nil
	})
}

// protectedPreview shows that a preview gets its app's password although its branch no longer builds.
func (s *gitShop) protectedPreview() {
	s.sh("git -C web checkout -qb fix")
	s.pushed(s.commit("ENV VERSION=private", ""))
	s.cli("git", "logs", "web", "fix")
	s.previewServes("private test")
	s.pushed(s.commit("COPY missing /", ""))
	closing := &apps.Change{AddDomains: []string{"web.test"}, DomainRules: &apps.DomainRules{Login: new("team:open sesame")}}
	must(s.nodes[0].API.Apps().Change(short(), "web", closing, nil))
	s.Await("the preview asks for the password", Patience, func() error {
		resp, err := s.visitor(s.nodes[0], nil, false).Get("http://fix--web.test/")
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized {
			return fmt.Errorf("it answers %s", resp.Status)
		}
		return nil
	})
}

func (s *gitShop) preview() {
	s.sh("git -C web checkout -qb fix")
	s.pushed(s.commit("ARG BUILT\nENV VERSION=fix$BUILT", ""))
	s.cli("git", "logs", "web", "fix")
	s.prints("://fix--web.test", "preview", "list")
	s.prints(`"Idle": 900000000000`, "job", "inspect", "-namespace", "preview-fix--web", "web")
	s.previewServes("fix ") // without production's secret
	s.cli("env", "set", "-previews", "web", "TOKEN=test", "BUILT=ed")
	s.cli("git", "logs", "web", "fix")
	s.previewServes("fixed test")
	s.cli("env", "set", "-detach", "-namespace", "preview-fix--web", "web", "BUILT=ing")
	s.cli("git", "logs", "web", "fix")
	s.previewServes("fixing test")
	s.t.Log("a new rule reaches the preview")
	s.sh(`echo '{"Name":"default","Capabilities":{"NoRoot":true}}' >strict.json; echo '{"Name":"default"}' >plain.json`)
	s.prints("Warning: in preview-fix--web, job", "namespace", "apply", s.repo+"/strict.json")
	s.prints(`"NoRoot": true`, "namespace", "inspect", "preview-fix--web")
	s.cli("namespace", "apply", s.repo+"/plain.json")
	s.sh("cd web; git checkout -q main; git branch -qD fix")
	s.callHook("X-Gitea-Signature", s.signature(), http.StatusOK)
	s.prints("No previews", "preview", "list")
}
