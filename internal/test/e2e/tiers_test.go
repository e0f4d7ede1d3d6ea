package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

const (
	withDevAgent  = "../../../command/testdata/script/"
	withOwnAgents = "../../../command/testdata/script-own/"
)

func TestReadme(t *testing.T) { scripts{files: "testdata/readme*", dev: true}.run(t) }

func TestASkippedScriptIsNoPass(t *testing.T) {
	if os.Getenv("STEPPE_E2E_SKIP") != "" {
		scripts{files: "testdata/skipped"}.run(t)
		return
	}
	cmd := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "STEPPE_E2E_SKIP=1", tier.OutsideVar+"=") // it shares this network
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?s): for a reason\n.*--- SKIP: \w+/skipped`).Match(out) {
		t.Errorf("want a skip with its reason; got %v:\n%s", err, out)
	}
}

func TestScripts(t *testing.T) {
	tier.CI(t)
	scripts{files: withDevAgent + "*", dev: true}.run(t)
}

func TestScriptsWithOwnAgents(t *testing.T) {
	tier.CI(t)
	scripts{files: withOwnAgents + "*", vars: []string{"CONTAINERS=3"}}.run(t)
}

// These change the network of their machine.
func TestScriptsAlone(t *testing.T) {
	tier.CI(t, tier.Root)
	scripts{files: "testdata/alone/*", rounds: 2}.run(t)
}

// The script has no network, so its modules come from the cache, which tidying this module fills.
func TestWriteADriver(t *testing.T) {
	tier.CI(t, tier.Root)
	vars := []string{"CHECKOUT=" + tier.Checkout(), "GOPROXY=off", "GOSUMDB=off"}
	for _, name := range []string{"GOCACHE", "GOMODCACHE", "GOFLAGS"} {
		value := succeed(exec.Command("go", "env", name).Output())
		vars = append(vars, name+"="+strings.TrimSpace(string(value)))
	}
	scripts{files: "testdata/write-a-driver", prepare: []string{"go", "mod", "tidy", "-diff"}, vars: vars}.run(t)
}

// These take minutes of processor time.
func TestLongScripts(t *testing.T) {
	tier.Accept(t, tier.Root, "postgresql")
	scripts{files: "testdata/long/*"}.run(t)
}

// These copy data between two versions of PostgreSQL, of which the newer needs micromamba.
func TestPostgres18Scripts(t *testing.T) {
	tier.Accept(t, tier.Root)
	scripts{files: "testdata/postgres18/*"}.run(t)
}

func TestContainersOutliveTheAgentAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	scripts{files: withOwnAgents + "unit", vars: []string{"CONTAINERS=50"}}.run(t)
}

func TestCNIAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	scripts{files: "testdata/alone/cni", rounds: 50, unbounded: true}.run(t)
}

// These build with the real lifecycle.
func TestBuildpackScripts(t *testing.T) {
	tier.Rotating(t, tier.Root)
	dir := tier.Checkout("bin/lifecycle")
	build := []string{"env", "CGO_ENABLED=0", "go", "-C", "internal/test/lifecycle", "build", "-tags=", "-o", dir + "/", "tool"}
	scripts{files: "testdata/buildpacks/*", prepare: build, vars: []string{"TOOLCHAINS=" + dir}, unbounded: true}.run(t)
}

func TestBuildsAreAsBuildahs(t *testing.T) {
	tier.Rotating(t, tier.Root, "buildah", "docker-registry")
	withToolchains(t, "testdata/builds/buildah")
}

func TestLanguageJavaScript(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "node", "bun", "deno", "nextjs")
}

func TestLanguagePython(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "python", "django")
}

func TestLanguageRuby(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "ruby", "rails")
}

func TestLanguagePHP(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "php", "laravel")
}

func TestLanguageCompiled(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "go", "rust", "elixir")
}

func TestLanguageJava(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "maven", "gradle")
}

func TestLanguageDotNet(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "dotnet")
}

func TestLanguageSites(t *testing.T) {
	tier.Rotating(t, tier.Root)
	languages(t, "static", "hugo")
}

// languages takes projects without a Dockerfile to their pages, with real toolchains.
func languages(t *testing.T, names ...string) {
	for _, name := range names {
		t.Run(name, func(t *testing.T) { withToolchains(t, "testdata/builds/languages/"+name) })
	}
}

// withToolchains makes the images that a script names, and runs it.
func withToolchains(t *testing.T, script string) {
	text, err := os.ReadFile(script + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	dir := tier.Cache(t, "toolchains")
	prepare := []string{"internal/test/e2e/toolchains.sh", dir}
	for _, m := range regexp.MustCompile(`(?m)^toolchains (.*)|\$TOOLCHAINS/([a-z-]+)`).FindAllStringSubmatch(string(text), -1) {
		prepare = append(prepare, strings.Fields(m[1]+m[2])...)
	}
	scripts{files: script, prepare: prepare, vars: []string{"TOOLCHAINS=" + dir}, unbounded: true}.run(t)
}
