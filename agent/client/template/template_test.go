package template

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/render"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// rig is a task on virtual time. All of its queries have the same answer.
type rig struct {
	*testing.T
	b    *hook.Build
	set  *Set
	stop func()

	mu         sync.Mutex
	value      *msg.WatchValue
	wake       func()
	acts, told []string
	problem    string
	stopped    bool            // no turn is given for changed variables
	services   *msg.WatchValue // if set, the answer to queries for services
}

const reads = `{{ key "v/a" }}`

func block(dest, mode, text string) *model.Template {
	t := model.NewTemplate()
	t.DestPath = dest
	t.ChangeMode = mode
	t.EmbeddedTmpl = text
	t.ChangeSignal = "HUP"
	return t
}

func with(t *testing.T, test func(r *rig), blocks ...*model.Template) {
	synctest.Test(t, func(t *testing.T) {
		dir, _ := allocdir.New(t.TempDir(), "id")
		task := &model.Task{Name: "t", Templates: blocks, Resources: &model.Resources{}}
		r := &rig{T: t, wake: func() {}, stop: func() {}, b: &hook.Build{
			Alloc: &model.Allocation{ID: "id"}, Job: &model.Job{}, Group: &model.TaskGroup{Tasks: []*model.Task{task}}, Task: task,
			Node: &model.Node{}, Dir: dir, Caps: &plugins.Capabilities{},
		}}
		r.b.Env = hook.NewEnv(r.b)
		r.ok(dir.Build())
		r.ok(dir.BuildTask("t", allocdir.Owner{}))
		r.newAgent()
		r.put("first")
		test(r)
	})
}

func (r *rig) ok(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) locked(f func())                                       { r.mu.Lock(); defer r.mu.Unlock(); f() }
func (r *rig) act(what string) error                                 { r.locked(func() { r.acts = append(r.acts, what) }); return nil }
func (r *rig) Value() (v *msg.WatchValue)                            { r.locked(func() { v = r.value }); return v }
func (r *rig) Close()                                                {}
func (r *rig) Reload(context.Context, []*model.Template) bool        { return false }
func (r *rig) Turn(context.Context) (func(), error)                  { time.Sleep(time.Minute); return func() {}, nil }
func (r *rig) Restart(func())                                        { _ = r.act("restart") }
func (r *rig) Signal(_ context.Context, s string) error              { return r.act(s) }
func (r *rig) Script(_ context.Context, s *model.ChangeScript) error { return r.act(s.Command) }
func (r *rig) path(name string) string                               { return filepath.Join(r.b.Dir.TaskPath("t"), name) }

func (r *rig) newAgent() {
	r.stop()
	synctest.Wait()
	r.set = New(Config{
		Dir: r.b.Dir, Task: r.b.Task, Tell: func(text string) { r.locked(func() { r.told = append(r.told, text) }) },
		Admit:  r.admit,
		Report: func(problem string, _ bool) { r.locked(func() { r.problem = problem }) },
		Watch: func(q msg.WatchQuery, changed func()) Handle {
			r.locked(func() { r.wake = changed })
			changed()
			if q.Kind == msg.WatchService && r.services != nil {
				return serviceHandle{r}
			}
			return r
		},
	})
}

// admit gives a turn after half a minute, unless the rollout is stopped.
func (r *rig) admit(ctx context.Context, _ []model.ChangedVariable) (func(error), error) {
	for stopped := true; stopped; r.locked(func() { stopped = r.stopped }) {
		wake.Sleep(ctx, 30*time.Second)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return func(error) {}, nil
}

type serviceHandle struct{ *rig }

func (h serviceHandle) Value() (v *msg.WatchValue) { h.locked(func() { v = h.services }); return v }

func (r *rig) answer(v *msg.WatchValue) { r.locked(func() { r.value = v; r.wake() }); synctest.Wait() }
func (r *rig) put(a string) {
	r.answer(&msg.WatchValue{Variables: []*model.Variable{{Items: map[string]string{"a": a}}}})
}

func (r *rig) follow() {
	ctx, stop := context.WithCancel(r.Context())
	r.stop = stop
	go r.set.Follow(ctx, r.b, r)
}

func (r *rig) start(ran bool) {
	r.stop()
	synctest.Wait()
	r.ok(r.set.Prepare(r.Context(), r.b, ran))
	r.follow()
}

// expect lets time pass, and checks the new actions and local/f.
func (r *rig) expect(acts, content string) {
	r.Helper()
	time.Sleep(2 * time.Minute)
	r.mu.Lock()
	defer r.mu.Unlock()
	if data, _ := os.ReadFile(r.path("local/f")); strings.Join(r.acts, " ") != acts || string(data) != content {
		r.Fatalf("did %q with %q, want %q with %q; events: %q", r.acts, data, acts, content, r.told)
	}
	r.acts = nil
}

func TestRestartsOnce(t *testing.T) {
	with(t, func(r *rig) {
		r.start(false)
		r.put("second")
		r.expect("restart", "second")
		r.start(true)
		r.newAgent()
		r.b.HostEnv = map[string]string{"X": "new"}
		r.b.Env = hook.NewEnv(r.b)
		r.follow()
		r.expect("", "second")
		r.answer(&msg.WatchValue{}) // deleted
		r.expect("", "second")
		r.newAgent()
		r.put("meanwhile")
		r.follow()
		r.expect("restart", "meanwhile")
	}, block("local/f", "restart", reads), block("secrets/g", "restart", reads+`{{timestamp}}{{env "X"}}`), block("local/h", "signal", reads))
}

func TestProblemIsReportedUntilItEnds(t *testing.T) {
	env := block("local/f", "restart", "V="+reads)
	env.Envvars = true
	with(t, func(r *rig) {
		expect := func(want string) {
			r.Helper()
			r.locked(func() {
				if !strings.Contains(r.problem, want) || want == "" && r.problem != "" {
					r.Errorf("the problem is %q, want %q", r.problem, want)
				}
			})
		}
		r.start(false)
		expect("")
		r.put("two\nlines of it")
		r.expect("", "V=first")
		expect("the task keeps its files")
		r.answer(&msg.WatchValue{}) // deleted
		r.expect("", "V=first")
		expect("Missing: ")
		r.put("first")
		r.expect("", "V=first")
		expect("")
	}, env)
}

func TestChangeTakenBackBeforeTheTurn(t *testing.T) {
	with(t, func(r *rig) {
		r.start(false)
		r.put("second")
		time.Sleep(10 * time.Second)
		r.put("first")
		r.expect("", "first")
	}, block("local/f", "restart", reads))
}

func TestStoppedChangeReachesNoFile(t *testing.T) {
	for _, mode := range []string{"restart", "signal"} {
		with(t, func(r *rig) {
			act := map[string]string{"restart": "restart", "signal": "SIGHUP"}[mode]
			list := func(id string) {
				r.locked(func() {
					r.services = &msg.WatchValue{Instances: []*model.ServiceRegistration{{ID: id, Status: model.CheckPassing}}}
					r.wake()
				})
			}
			list("x")
			r.locked(func() { r.stopped = true })
			r.start(false)
			r.put("typo")
			r.expect("", "first x")
			r.start(true) // a crash
			r.newAgent()
			r.start(true)
			r.expect("", "first x")
			if data, _ := os.ReadFile(r.path("local/quiet")); string(data) != "first" {
				r.Errorf("the noop template went ahead of the others: %q", data)
			}
			list("y") // services are still followed
			r.expect(act, "first y")
			r.start(true)
			r.put("corrected")
			r.locked(func() { r.stopped = false })
			r.expect(act, "corrected y")
		}, block("local/f", mode, reads+` {{range service "s"}}{{.ID}}{{end}}`), block("local/quiet", "noop", reads))
	}
}

func TestStoppedChangeSurvivesBoot(t *testing.T) {
	with(t, func(r *rig) {
		r.locked(func() { r.stopped = true })
		r.start(false)
		r.put("typo")
		r.expect("", "first")
		r.ok(r.b.Dir.DropSecrets("t"))
		r.ok(r.b.Dir.BuildTask("t", allocdir.Owner{}))
		r.newAgent()
		r.start(true)
		r.expect("", "first")
	}, block("local/f", "restart", reads))
}

func TestTooManyValues(t *testing.T) {
	with(t, func(r *rig) {
		r.answer(nil)
		err := r.set.Prepare(r.Context(), r.b, false)
		if err == nil || !strings.Contains(err.Error(), "at most 2000") || len(r.told) > 0 {
			r.Errorf("%v; events: %q", err, r.told)
		}
	}, block("local/f", "restart", `{{range loop 2001}}{{key (printf "v%d/a" .)}}{{end}}`))
}

func TestOutputsAreBoundedTogether(t *testing.T) {
	var blocks []*model.Template
	for i := range 20 {
		blocks = append(blocks, block(fmt.Sprint("local/", i), "noop", `{{sprig_repeat 4000000 "a"}}`))
	}
	with(t, func(r *rig) {
		err := r.set.Prepare(r.Context(), r.b, false)
		if err == nil || !strings.Contains(err.Error(), "local/9: the task's templates have more than 32 MiB") {
			r.Error(err)
		}
	}, blocks...)
}

func TestSignalScriptWaitOnce(t *testing.T) {
	script, once := block("local/s", "script", reads), block("local/f", "restart", reads)
	script.ChangeScript = &model.ChangeScript{Command: "reload", RunOnFirstRender: true}
	script.Wait = &model.WaitConfig{Min: 20 * time.Second}
	once.Once = true
	with(t, func(r *rig) {
		r.start(false)
		r.expect("reload", "first")
		for i := range 5 {
			r.put(fmt.Sprint(i))
			time.Sleep(10 * time.Second)
		}
		r.expect("SIGHUP reload", "first")
		r.start(true)
		r.expect("", "first")
		r.b.Task.RestartPolicy = &model.RestartPolicy{RenderTemplates: true}
		r.start(true)
		r.expect("", "4")
	}, block("local/a", "signal", reads), block("local/b", "signal", reads), block("local/c", "noop", reads), script, once)
}

func TestStartWithoutServers(t *testing.T) {
	env := block("local/f", "restart", "A="+reads)
	env.Envvars = true
	with(t, func(r *rig) {
		r.start(false)
		for _, boot := range []bool{false, true} {
			if boot {
				r.ok(r.b.Dir.DropSecrets("t"))
				r.ok(r.b.Dir.BuildTask("t", allocdir.Owner{}))
			}
			r.newAgent()
			r.answer(nil)
			r.start(true)
			if r.set.Env()["A"] != "first" {
				r.Errorf("boot %t: environment %v", boot, r.set.Env())
			}
			r.put("first")
			r.expect("", "A=first")
		}
	}, env)
}

func TestPeersDoNotRestartEachOther(t *testing.T) {
	with(t, func(r *rig) {
		r.b.Group.Services = []*model.Service{{Name: "s"}}
		r.start(false)
		own := &msg.WatchValue{Instances: []*model.ServiceRegistration{{ID: "x", AllocID: "id", Status: model.CheckPassing},
			{ID: "y", ServiceName: "s", Status: model.CheckPassing}}}
		r.answer(own)
		r.expect("restart", "xy")
		r.answer(&msg.WatchValue{})
		r.start(true)
		r.answer(own)
		r.expect("", "xy")
		r.answer(&msg.WatchValue{})
		r.expect("restart", "x")
	}, block("local/f", "restart", `{{range service "s"}}{{.ID}}{{end}}`))
}

func TestSourceAndMountedFile(t *testing.T) {
	own := block("local/f", "noop", "")
	own.SourcePath = "local/f"
	own.LeftDelim = "[["
	own.RightDelim = "]]"
	with(t, func(r *rig) {
		r.ok(os.WriteFile(r.path("local/f"), []byte(`[[key "v/a"]]`), 0o600))
		r.start(false)
		for _, volume := range []string{"local:/etc", "local/f:/etc/x"} {
			r.newAgent()
			r.b.Task.Config = map[string]any{"volumes": []any{volume}}
			before, _ := os.Stat(r.path("local/f"))
			r.follow()
			r.put(volume)
			r.expect("", volume)
			if after, _ := os.Stat(r.path("local/f")); os.SameFile(before, after) != strings.Contains(volume, "/f") || after.Mode() != 0o644 {
				r.Errorf("%s: same inode %t, mode %v", volume, os.SameFile(before, after), after.Mode())
			}
		}
	}, own)
}

func TestStaysInside(t *testing.T) {
	outside := t.TempDir()
	for _, c := range [][3]string{
		{"local/dir/x", "x", "link"}, {"private/x", "x", "agent"}, {"local/f", `{{file "local/dir/x"}}`, "link"}, {"local/f", `{{file "local/link"}}`, "link"},
		{"local/f", `{{file "` + outside + `/x"}}`, "cannot read the node's files"}, {"local/f", `{{file "../other/secrets/x"}}`, "leads out"},
		{"local/link", "x", "<nil>"}, {"local/f", `{{sprig_fail (key "v/a")}}`, "sprig_fail: ***"},
	} {
		with(t, func(r *rig) {
			r.ok(os.WriteFile(outside+"/x", nil, 0o600))
			r.ok(os.Symlink(outside, r.path("local/dir")))
			r.ok(os.Symlink(outside+"/x", r.path("local/link")))
			r.b.Task.Config = map[string]any{"volumes": []any{"local/link:/x"}}
			err := r.set.Prepare(r.Context(), r.b, false)
			if data, _ := os.ReadFile(outside + "/x"); len(data) > 0 || !strings.Contains(fmt.Sprint(err), c[2]) {
				r.Errorf("%q: %v; outside: %q", c, err, data)
			}
		}, block(c[0], "noop", c[1]))
	}
}

func TestEnv(t *testing.T) {
	for text, want := range map[string]string{
		"# c\n export A = b c # d\r\nB=\nC=x#'y=${z}": `map["A":"b c" "B":"" "C":"x#'y=${z}"]`,
		`A="1\n\"\u003c" # c` + "\nB='\\n\n#'":        `map["A":"1\n\"<" "B":"\\n\n#"]`,
		"A=1\n\nhunter2\nB=2":                         "line 3 of the output: it is not NAME=value",
		`A="hunter2\`:                                 "not closed",
		`A="a"hunter2"`:                               "follows its closing quote",
	} {
		env, err := render.EnvOf(&model.Template{Envvars: true}, text)
		if got := fmt.Sprintf("%q %v", env, err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestEnvAfterByteOrderMark(t *testing.T) {
	env, err := render.EnvOf(&model.Template{Envvars: true}, "\uFEFFA=1\r\n")
	if err != nil || env["A"] != "1" {
		t.Errorf("%q %v", env, err)
	}
}

func TestMask(t *testing.T) {
	values := spellings(remember([]string{"older"}, []string{"1", `p"w d`, "abcd", "cdef", "first line\nsecond line"}))
	if got := Mask(`1 older p\"w d p%22w+d abcdef second line.`, values); got != "1 *** *** *** *** ***." {
		t.Error(got)
	}
}
