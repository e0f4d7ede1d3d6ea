package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
)

const watchedTeams = `set "cluster" {}
quota "small" {
  limit {
    region_limit { memory = 4096 }
  }
}
node_pool "spare" { description = "Spare" }
namespace "shop" { quota = "small" }
policy "shop" {
  rules = <<EOT
namespace "shop" {
  policy = "write"
  variables {
    path "*" { capabilities = ["list", "read", "write", "destroy"] }
  }
}
EOT
}
role "shop" { policies = ["shop"] }
policy "planner" {
  rules = <<EOT
namespace "*" { capabilities = ["plan-job"] }
operator { policy = "read" }
EOT
}
var "smtp" {
  items { host = "mail" }
}
receiver "pager" {
  kind = "slack"
  url  = "https://pager.test/hook"
}
scheduler { scheduler_algorithm = "spread" }
`

// watched is a git server whose repository has a cluster's files in prod.
type watched struct{ *gitShop }

func newWatched(t *testing.T) watched {
	s := watched{newGitShop(t)}
	s.secure()
	s.write("prod/teams.hcl", watchedTeams)
	s.write("prod/web.hcl", s.app("1"))
	s.write("prod/wiki/compose.yaml", fmt.Sprintf("services:\n  wiki:\n    image: %s\n    deploy: {replicas: 0}\n    environment:\n      TOKEN: %s\n",
		siteImage, s.seal("compose", "wiki")))
	s.push()
	return s
}

func (s watched) seal(kind, name string) string {
	public := must(s.nodes[0].API.Declared().Key(short())).PublicKey
	return must(sealing.Seal(public, kinds.Key{Kind: kind, Namespace: "default", Name: name}, "planted"))
}

func (s watched) app(version string) string {
	return fmt.Sprintf("app \"web\" {\n image = %q\n command = [\"sh\"]\n env {\n VERSION = %q\n }\n plain_env { %s = %q }\n domain \"web.test\" {}\n}\n",
		siteImage, version, Mark, s.tag)
}

func (s watched) write(name, text string) {
	name = filepath.Join(s.repo, "web", name)
	s.must(os.MkdirAll(filepath.Dir(name), 0o755))
	s.must(os.WriteFile(name, []byte(text), 0o600))
}

func (s watched) push(options ...string) string {
	return s.sh("cd web; git add -A .; git commit -qm Change " + strings.Join(options, " ") + "; git rev-parse HEAD")
}

func (s watched) connect(args ...string) {
	out := s.cli(append([]string{"apply", "-json", "-set", "web"}, args...)...)
	s.must(json.Unmarshal([]byte(out[strings.Index(out, "\n{"):]), &s.hook))
}

// reaches calls the webhook, and waits until a commit has ended with a status.
func (s watched) reaches(commit, status string) *repos.Source {
	s.t.Helper()
	s.callHook("X-Gitlab-Token", s.hook.HookSecret, http.StatusOK)
	var source *repos.Source
	s.Await("the commit has ended", Patience, func() (err error) {
		source, _, err = s.nodes[0].API.WithNamespace(s.hook.Source.Namespace).Git().Get(short(), "web.set", nil)
		if err == nil && (source.Main.Commit != commit || !source.Main.Ended()) {
			return fmt.Errorf("%+v", source.Main)
		}
		return err
	})
	if source.Main.Status != status {
		s.t.Fatalf("the commit is %s, want %s: %s\n%s", source.Main.Status, status, source.Main.Reason, strings.Join(source.Files.Log, "\n"))
	}
	return source
}

func (s watched) has(text string, want ...string) {
	s.t.Helper()
	for _, part := range want {
		if !strings.Contains(text, part) {
			s.t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
	if strings.Contains(text, "planted") {
		s.t.Errorf("a secret is shown:\n%s", text)
	}
}

func TestWatch(t *testing.T) {
	tier.CI(t, tier.Root)
	t.Parallel()
	s := newWatched(t)
	address := s.serveHTTP()
	s.connect("-watch", address, "-path", "prod", "-prune")

	t.Log("a push is live by webhook, under the name of its commit and author, and a broken one changes nothing")
	s.write("prod/web.hcl", s.app("2"))
	second := s.push()
	s.reaches(second, repos.Deployed)
	author := fmt.Sprintf("git:web@%.7s (t <t@example.com>)", second)
	s.has(s.cli("releases", "web"), author, fmt.Sprintf("%.7s Change", second))
	s.prints(author, "timeline")
	s.write("prod/web.hcl", s.app("3"))
	s.write("prod/typo.hcl", "\napp \"x\" {\n imag = \"x\"\n}\n")
	s.has(s.reaches(s.push(), repos.Failed).Main.Reason, "prod/typo.hcl:3")
	s.has(s.cli("env", "list", "web"), "2")
	s.reaches(s.sh("cd web; git revert --no-edit HEAD >/dev/null; git rev-parse HEAD"), repos.Deployed)

	s.planAs()
	s.changeByHand()

	t.Log("a commit that removes most of it waits for a person")
	s.sh("cd web/prod; git rm -rq web.hcl wiki")
	s.write("prod/teams.hcl", "set \"cluster\" {}\n"+watchedTeams[strings.Index(watchedTeams, "quota "):strings.Index(watchedTeams, "role ")])
	held := s.push()
	s.has(s.reaches(held, repos.Held).Main.Reason, "app web")
	s.fails("the commit that waits is", "git", "sync", "-approve", second, "web")
	s.cli("app", "status", "web")
	s.has(s.cli("git", "sync", "-approve", held[:7], "web"), "remove     app web")
	s.fails("no job", "job", "inspect", "wiki")

	s.write("prod/teams.hcl", `set "other" {}`+"\nvar \"v\" {\n items { k = \"v\" }\n}\n")
	s.has(s.reaches(s.push(), repos.Failed).Main.Reason, "this watch applies the set cluster")
	s.teamWatch(address)
}

func (s watched) planAs() {
	s.t.Log("a pipeline plans with a token that can neither write nor read")
	token := strings.TrimSpace(s.cli("acl", "token", "create", "-policy", "planner", "-t", "{{.SecretID}}"))
	plan := []string{"plan", "-token", token, "-as", "web", s.repo + "/web/prod"}
	s.has(s.cli(plan...), "nothing to change")
	s.fails("Permission denied", "var", "get", "-token", token, "smtp")
	s.write("prod/web.hcl", s.app("next"))
	s.has(s.fails("```diff", plan...), "! update app web in default", `env.VERSION = "2" => "next"`, "1 restarts")
	sealed := s.seal("app", "web")
	s.write("prod/web.hcl", strings.Replace(s.app("next"), "command =", fmt.Sprintf("health = %q\n command =", sealed), 1))
	s.write("prod/wiki/compose.yaml", "services:\n  wiki:\n    image: "+s.seal("compose", "wiki")+"\n")
	s.has(s.fails("sealed-value", plan...))
	s.sh("git -C web checkout -q .")
}

func (s watched) changeByHand() {
	s.t.Log("changes by hand stay, and one alert names them")
	s.has(s.cli("env", "set", "web", "VERSION=by-hand"), "The app web in default belongs to prod/web.hcl of http")
	s.write("../quota.hcl", "name = \"small\"\nlimit {\n region_limit { memory = 8192 }\n}\n")
	s.write("../policy.hcl", `namespace "shop" { policy = "read" }`)
	s.write("../pool.hcl", `node_pool "spare" { description = "Other" }`)
	for _, line := range []string{
		"quota apply " + s.repo + "/quota.hcl", "node pool apply " + s.repo + "/pool.hcl", "namespace apply -description Other shop",
		"acl policy apply shop " + s.repo + "/policy.hcl", "acl role delete shop", "var put -force smtp host=other", "alert receiver delete pager",
		"operator scheduler set-config -scheduler-algorithm binpack", "env set -detach wiki MODE=other",
	} {
		s.cli(strings.Fields(line)...)
	}
	want := []string{
		"app web in default: env.VERSION, by Bootstrap Token, at 20", "quota small: ", "node_pool spare: description, by", "namespace shop: description, by",
		"policy shop: rules, by", "role shop: it is deleted, by", "var smtp in default: items.host, by", "receiver pager: it is deleted, by",
		"scheduler: scheduler_algorithm, by", "app wiki in default: env.MODE, by",
	}
	for _, line := range want {
		s.prints(line, "git", "status", "web")
	}
	s.prints(", by Bootstrap Token, at 20", "alert", "list", "-json")
	s.has(s.cli("env", "list", "web"), "by-hand")
	s.cli("env", "unset", "-detach", "wiki", "MODE")
	s.cli("git", "sync", "web")
	s.has(s.cli("plan", s.repo+"/web/prod"), "Nothing to change")
}

func (s watched) teamWatch(address string) {
	s.t.Log("a team's watch reaches only its namespace, and heals")
	token := strings.TrimSpace(s.cli("acl", "token", "create", "-policy", "shop", "-t", "{{.SecretID}}"))
	s.fails("", "git", "status", "-token", token, "web")
	const own = "var \"own\" {\n items { k = \"v\" }\n}\n"
	const named = "job \"web.set\" {\n group \"g\" {\n count = 0\n task \"t\" {\n driver = \"docker\"\n config { image = %q }\n}\n}\n}\n"
	s.write("../named.hcl", fmt.Sprintf(named, siteImage))
	s.cli("job", "run", "-detach", s.repo+"/named.hcl")
	_, _ = s.nodes[0].CLI("app", "delete", "-yes", "web.set") // whatever becomes of the job
	s.has(s.cli("git", "list"), "web.set")
	s.write("shop/all.hcl", own)
	s.push()
	for _, author := range [][]string{{"-token", token}, nil} { // also if an administrator sets it up for them
		s.connect(append(author, "-namespace", "shop", "-watch", address, "-path", "shop", "-heal")...)
		for _, more := range []string{
			`policy "shop" { rules = "namespace \"*\" { policy = \"write\" }" }`,
			"quota \"small\" {\n limit {\n region_limit { memory = 1 }\n }\n}",
			"var \"theirs\" {\n namespace = \"default\"\n items { k = \"v\" }\n}",
		} {
			s.write("shop/all.hcl", own+more+"\n")
			s.has(s.reaches(s.push(), repos.Failed).Main.Reason, "shop/all.hcl:4", "Permission denied")
		}
		s.write("shop/all.hcl", own)
		s.reaches(s.push(), repos.Deployed)
	}
	s.has(s.cli("var", "put", "-force", "-namespace", "shop", "own", "k=other"), "is taken back within a minute")
	s.prints(`"k": "v"`, "var", "get", "-namespace", "shop", "-out", "json", "own")
}

func TestWatchUnderFaults(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newWatched(t)
	watch := []string{"-watch", s.serveHTTP(), "-path", "prod"}
	if _, err := os.Stat("/usr/sbin/sshd"); err != nil { // as in TestGit
		t.Log("SSH is not tested: install openssh-server")
	} else {
		watch[1] = s.serveSSH()
		_, key, _ := strings.Cut(s.fails("Add this read-only key", append([]string{"apply", "-set", "web"}, watch...)...), "to the repository:\n")
		s.must(os.WriteFile(s.repo+"/keys", []byte(key), 0o600))
	}
	s.connect(watch...)

	t.Log("history is rewritten, and the leader dies during that commit")
	s.write("prod/web.hcl", s.app("2"))
	forced := s.push("--amend")
	s.callHook("X-Gitlab-Token", s.hook.HookSecret, http.StatusOK)
	s.prints(`"deploying"`, "git", "status", "-json", "web")
	s.killLeader()
	s.reaches(forced, repos.Deployed)
	s.ended(apps.Live, "2 ")

	t.Log("the new leader sees a change by hand, also while the git server is away")
	s.sh("mv web away")
	s.callHook("X-Gitlab-Token", s.hook.HookSecret, http.StatusOK)
	s.cli("var", "put", "-force", "smtp", "host=other")
	s.prints("var smtp in default: items.host", "git", "status", "web")
	s.sh("mv away web")

	t.Log("a commit whose release fails is taken back, and is not tried again")
	s.write("prod/web.hcl", s.app("crash"))
	s.has(s.reaches(s.push(), repos.Failed).Main.Reason, "it is applied, but v3 of default/web has failed")
	s.prints("commit_failed", "alert", "list", "-json")
	s.killLeader()
	s.ended(apps.Failed, "2 ")

	t.Log("it connects an app to a repository, and waits for its build")
	s.write("prod/web.hcl", s.app("2"))
	s.write("prod/code.hcl", fmt.Sprintf("app \"code\" {\n git {\n repository = %q\n watch = \"main\"\n build_memory = 128\n }\n}\n", s.serveHTTP()))
	s.reaches(s.push(), repos.Deployed)
	s.has(s.cli("git", "status", "code"), "deployed")
}
