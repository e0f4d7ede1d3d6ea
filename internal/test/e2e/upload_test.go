package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// canary is in the files and the environment of an agent, and must get into no answer.
const canary = "tweety"

func succeed[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// uploadAgent starts a server as the user uid. Its working and home directory, dir, has files with the canary.
func uploadAgent(t *testing.T, uid int) (a *agent, dir string) {
	dir = succeed(os.MkdirTemp("", "up"))
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	for name, text := range map[string]string{
		".env": "LEAK=" + canary, "leak.env": "LEAK=" + canary, "files/" + canary: canary, "Dockerfile": "FROM x\nHEALTHCHECK CMD " + canary,
		"leak.yaml": "services: {leak: {image: " + canary + "}}", "server.hcl": "server {\nenabled = true\nbootstrap_expect = 1\n}",
	} {
		succeed(0, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		succeed(0, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	a = succeed(newAgent(dir, false, filepath.Join(dir, "server.hcl")))
	a.serverOnly = true
	succeed(0, os.Link(faults.Binary, filepath.Join(dir, "steppe"))) // where another user may run it
	a.adjust = func() {
		a.cmd.Path, a.cmd.Dir = filepath.Join(dir, "steppe"), dir
		a.cmd.Env = []string{"HOME=" + dir, "LEAK=" + canary, "STEPPE_VAR_leak=" + canary, "COMPOSE_PROJECT_NAME=" + canary}
		if uid != os.Geteuid() {
			a.cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}
		}
	}
	succeed(0, os.Chown(dir, uid, -1))
	succeed(0, os.Chown(filepath.Join(dir, "own.hcl"), uid, -1))
	succeed(0, os.Chmod(dir, 0o755))
	succeed(0, a.start())
	t.Cleanup(func() {
		if err := a.close(); err != nil {
			t.Error(err)
		}
	})
	return a, dir
}

func files(pairs ...string) *api.Upload {
	u := &api.Upload{}
	for pair := range slices.Chunk(pairs, 2) {
		u.Files = append(u.Files, api.UploadedFile{Name: pair[0], Content: pair[1]})
	}
	return u
}

func jobFile(id, note string) string {
	return fmt.Sprintf("job %q {\n  meta { note = %s }\n  group \"g\" {\n    task \"t\" {\n"+
		"      driver = \"docker\"\n      config { image = \"x\" }\n    }\n  }\n}\n", id, note)
}

// prying returns files that name those of the agent, each with the name that a problem must have, if any.
func prying(dir string) map[string]string {
	service := func(more string) string { return "services: {web: {image: x, " + more + "}}\n" }
	up := strings.Repeat("../", 8) + dir[1:]
	return map[string]string{
		jobFile("j", `file("`+dir+`/leak.env")`):                                                 "leak.env",
		jobFile("j", `file("`+up+`/leak.env")`):                                                  "leak.env",
		jobFile("j", `file("~/leak.env")`):                                                       "",
		jobFile("j", `join(",", fileset("`+dir+`/files", "*"), [abspath(".")])`):                 "",
		`variable "leak" { default = "none" }` + "\n" + jobFile("j", "var.leak"):                 "",
		service(`env_file: ` + dir + `/leak.env, environment: [LEAK], command: ["${LEAK}"]`):     "leak.env",
		service(`label_file: ` + dir + `/leak.env`):                                              "leak.env",
		service(`extends: {file: ` + dir + `/leak.yaml, service: leak}`):                         "leak.yaml",
		service(`build: ` + dir + `, volumes: ["~/files:/a:ro", "` + dir + `/files:/b:ro"]`):     "",
		service(`volumes: ["` + up + `/files:/a:ro"]`):                                           "files",
		service(`secrets: [s]`) + "secrets: {s: {file: " + dir + "/leak.env}}":                   "leak.env",
		service(`configs: [c]`) + "configs: {c: {environment: LEAK}}":                            "LEAK",
		service(`init: true`) + "include: [" + dir + "/leak.yaml]":                               "leak.yaml",
		service(`init: true`) + "include: [https://files.invalid/compose.yaml]":                  "remote",
		service(`init: true`) + "include: [{path: more/b.yaml, project_directory: " + dir + "}]": "",
		service(`init: true`) + "include: [{path: more/b.yaml, env_file: " + dir + "/leak.env}]": "leak.env",
	}
}

func TestUploadsSeeNothingOfTheAgent(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	users := []int{os.Geteuid()}
	if os.Geteuid() == 0 {
		users = append(users, 65534)
	}
	for _, uid := range users {
		t.Run(fmt.Sprint("uid ", uid), func(t *testing.T) {
			a, dir := uploadAgent(t, uid)
			uploads := succeed(api.New(api.Config{Address: a.addr()})).Uploads()
			for text, named := range prying(dir) {
				in := files("input", text)
				if strings.Contains(text, "more/b.yaml") {
					in = files("compose.yaml", text, "more/b.yaml", `services: {b: {image: "x${LEAK}"}}`)
				}
				out, err := uploads.Convert(t.Context(), in, nil)
				if err != nil && uid != 0 && strings.Contains(err.Error(), "user namespaces") {
					tier.Excuse(t, err.Error()) // refusing is safe too
				}
				answer := string(succeed(json.Marshal(out)))
				if err != nil || strings.Contains(answer, canary) || !strings.Contains(fmt.Sprint(out.Problems), named) ||
					strings.Contains(answer, "the variable nomad/jobs") {
					t.Errorf("%s\ngives %v, %s", text, err, answer)
				}
			}
			out := succeed(uploads.Convert(t.Context(), &api.Upload{Image: &api.ImageRun{Image: "x", Env: []string{"LEAK"}}}, nil))
			if len(out.Problems) != 1 || len(out.Jobs) != 0 {
				t.Errorf("a variable without a value gives %+v", out)
			}
		})
	}
}

// summary has a line for each problem and step of a result.
func summary(r *api.ApplyResult) string {
	var lines []string
	for _, p := range r.Problems {
		lines = append(lines, fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Column))
	}
	for _, s := range r.Steps {
		lines = append(lines, fmt.Sprintf("%s %s %s plan=%t done=%t", s.Verb, s.Kind, s.Name, s.Plan != nil, s.Done))
	}
	return r.Set + ": " + strings.Join(lines, ", ")
}

func TestUploads(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	a, _ := uploadAgent(t, os.Geteuid())
	client := succeed(api.New(api.Config{Address: a.addr()}))
	ctx, plan, apply := t.Context(), client.Uploads().Plan, client.Uploads().Apply
	want := func(text string) func(*api.ApplyResult, error) *api.ApplyResult {
		return func(r *api.ApplyResult, err error) *api.ApplyResult {
			t.Helper()
			if answer := succeed(json.Marshal(r)); err != nil || summary(r) != text || strings.Contains(string(answer), "hunter2") {
				t.Fatalf("got %q, %v, want %q\n%s", summary(r), err, text, answer)
			}
			return r
		}
	}

	shop := files("compose.yaml", "name: shop\nservices:\n  web: {image: x, env_file: web.env}\n  db: {image: y}", "web.env", "PASSWORD=hunter2")
	shop.Digest = want("shop: create variable nomad/jobs/web plan=false done=false, create job db plan=true done=false, create job web plan=true done=false")(
		plan(ctx, shop, nil)).Digest
	want("shop: create variable nomad/jobs/web plan=false done=true, create job db plan=false done=true, create job web plan=false done=true")(
		apply(ctx, shop, nil))
	if _, err := apply(ctx, shop, nil); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("an outdated plan gives %v", err)
	}
	less := files("x", "name: shop\nservices: {db: {image: y}}")
	less.Set, less.Prune = "shop", true
	want("shop: remove job web plan=false done=true, unchanged job db plan=false done=true, remove variable nomad/jobs/web plan=false done=true")(
		apply(ctx, less, nil))

	want(": compose.yaml:2:17")(apply(ctx, files("compose.yaml", jobFile("lone", "var.absent")), nil))
	want(": create job lone plan=false done=true")(apply(ctx, files("compose.yaml", jobFile("lone", `"a"`)), nil))
	want(": update job lone plan=true done=false")(plan(ctx, files("lone.hcl", jobFile("lone", `"b"`)), nil))
	if job, _, err := client.Jobs().Get(ctx, "lone", nil); err != nil || len(job.Meta) != 1 || job.Meta["note"] != "a" {
		t.Errorf("the job has %v, %v", job.Meta, err)
	}
	image := &api.Upload{Image: &api.ImageRun{Image: "nginx:1", Ports: []string{"80"}}}
	want(": create job nginx plan=false done=true")(apply(ctx, image, nil))
	want(": create job nginx-2 plan=true done=false")(plan(ctx, image, nil))

	for _, name := range []string{"../x", "/etc/x", "a/../x", `a\x`, "", "-", strings.Repeat("x", 256)} {
		if _, err := plan(ctx, files(name, "x"), nil); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("the name %q gives %v", name, err)
		}
	}

	var root, token acl.Token
	succeed(client.Put(ctx, "/v1/acl/bootstrap?enable=true", nil, nil, &root))
	admin := succeed(api.New(api.Config{Address: a.addr(), Token: root.SecretID}))
	succeed(admin.Put(ctx, "/v1/acl/policy/jobs", nil,
		acl.Policy{Name: "jobs", Rules: `namespace "default" { capabilities = ["submit-job", "read-job", "list-jobs"] }`}, nil))
	succeed(admin.Put(ctx, "/v1/acl/token", nil, acl.Token{Type: acl.TokenClient, Policies: []string{"jobs"}}, &token))
	limited := succeed(api.New(api.Config{Address: a.addr(), Token: token.SecretID})).Uploads()
	want(": create job own plan=false done=true")(limited.Apply(ctx, files("own.hcl", jobFile("own", `"a"`)), nil))
	if r := succeed(limited.Apply(ctx, shop, nil)); r.Applied || !strings.Contains(fmt.Sprint(r.Problems), "Permission denied") {
		t.Errorf("a token without variables gets %+v", r)
	}
}
