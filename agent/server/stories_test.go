package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

// A story in testdata/stories says what an instance does after a change, and how the change must end under each tolerance.
//
//	run: pass 1s, exit 1 5s     one line for each run, of which the last is repeated: see taskRun
//	same version: failed at failure 1, no such table
//
// An ending is "done" or "failed", with the failure that ends it at once, and a text that its cause must have.
type story struct {
	runs    []taskRun
	endings map[string]string
}

const (
	storyHealthyTime = 5 * time.Second
	// storyLag is the time that a fake machine takes to report, and the 0.3 s within which a change must end after that.
	storyLag = 500 * time.Millisecond
)

func readStory(t *testing.T, file string) story {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	st := story{endings: map[string]string{}}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, ":")
		switch {
		case strings.HasPrefix(line, "#") || value == "":
		case key == "run":
			st.runs = append(st.runs, readRun(value))
		default:
			st.endings[key] = strings.TrimSpace(value)
		}
	}
	return st
}

func readRun(text string) (run taskRun) {
	for part := range strings.SplitSeq(text, ",") {
		words := strings.Fields(part)
		after, _ := time.ParseDuration(words[len(words)-1]) // hang and refuse have no time
		switch words[0] {
		case "hang":
		case "pass":
			run.passes = after
		case "exit":
			run.code, _ = strconv.Atoi(words[1])
			fallthrough
		default:
			run.end, run.after = words[0], after
		}
	}
	return run
}

// verb is a way to change the job notes. start returns a function that says how the change stands.
type verb struct {
	name, tolerance string
	start           func(*site) func() *operation.Operation
}

// byOperation is a verb that begins an operation of its name.
func byOperation(name, tolerance string, begin func(*site)) verb {
	return verb{name, tolerance, func(s *site) func() *operation.Operation {
		begin(s)
		return func() *operation.Operation { return s.last(name) }
	}}
}

var verbs = []verb{
	{kindRelease, "new version", func(s *site) func() *operation.Operation {
		ask(s, msg.ObjectsWrite, notesWith("b"))
		return func() *operation.Operation {
			op := s.last(kindRelease)
			if op.Failure != "" { // taking it back is another change
				op.Status = operation.Failed
			}
			return op
		}
	}},
	{"job run", "running app", (*site).runNotes},
	byOperation("job restart", "same version", func(s *site) { ask(s, msg.JobRestart, &msg.RestartRequest{Name: "notes"}) }),
	byOperation("volume restore", "same version", func(s *site) {
		ask(s, msg.BackupRestore, &msg.BackupRestoreRequest{Restore: backup.RestoreRequest{Volume: "notes"}})
	}),
	byOperation("job restore", "same version", func(s *site) {
		ask(s, msg.BackupRestoreJob, &msg.BackupRestoreJobRequest{Restore: backup.JobRestoreRequest{Job: "notes"}})
	}),
	byOperation("app restore", "same version", func(s *site) { ask(s, msg.AppRestore, &msg.AppRestoreRequest{Name: "shop"}) }),
	byOperation("volume import", "same version", func(s *site) { s.importInto(s.notesVolume()) }),
	byOperation("volume move", "same version", func(s *site) { ask(s, msg.VolumeMove, &msg.VolumeMoveRequest{ID: s.notesVolume().ID}) }),
	byOperation("node lost", "same version", func(s *site) {
		s.locked(s.machines["app1"].powerOff)
		time.Sleep(absence)
		ask(s, msg.NodeLost, &msg.NodeLostRequest{Machine: "app1"})
	}),
	byOperation("node reboot", "running app", func(s *site) {
		ask(s, msg.NodeReboot, &msg.RebootRequest{Machines: []msg.RebootMachine{{ID: s.notesVolume().NodeID, Name: "app1"}}, Timeout: 270 * time.Second})
	}),
}

// notesWith returns the deploy of a worker that has a volume and a check.
func notesWith(code string) *msg.ObjectsWriteRequest {
	j := worker("notes", code)
	g := j.TaskGroups[0]
	g.Update.MinHealthyTime, g.Update.HealthyDeadline, g.Update.ProgressDeadline = storyHealthyTime, 240*time.Second, 250*time.Second
	g.RestartPolicy = &model.RestartPolicy{Attempts: model.UnlimitedAttempts, Delay: 3 * time.Second, Interval: time.Hour, Mode: model.RestartModeDelay}
	g.Volumes = map[string]*model.VolumeRequest{"notes": {Name: "notes", Type: "host", Source: "notes", Create: true}}
	task := g.Tasks[0]
	task.Driver, task.Config, task.Resources.MemoryMB = "docker", map[string]any{"image": "notes:" + code}, 50
	task.VolumeMounts = []*model.VolumeMount{{Volume: "notes", Destination: "/notes"}}
	check := &model.ServiceCheck{Name: "ready", Type: "script", Command: "true", Interval: time.Second, Timeout: time.Second}
	task.Services = []*model.Service{{Name: "notes", Checks: []*model.ServiceCheck{check}}}
	r := fromFiles(deploy("", j), apps.Deploy{})
	r.Variables = nil
	return r
}

func (s *site) notesVolume() *model.HostVolume {
	return s.state().VolumesNamed(model.DefaultNamespace, "notes")[0]
}

// runNotes registers another version without a release, and judges that as the command job run does.
func (s *site) runNotes() func() *operation.Operation {
	j := s.state().Job(model.DefaultNamespace, "notes").Copy()
	j.TaskGroups[0].Tasks[0].Env["CODE"] = "b"
	evalID := ask(s, msg.JobRegister, &msg.JobRegisterRequest{Job: j}).EvalID
	return func() *operation.Operation {
		snap := s.state()
		v := &rollout.View{Eval: snap.Eval(evalID), Job: snap.Job(j.Namespace, j.ID), Evals: slices.Collect(snap.EvalsByJob(j.Namespace, j.ID))}
		for a := range snap.AllocsByJob(j.Namespace, j.ID) {
			v.Allocs = append(v.Allocs, verdict.Stub(snap, a, false, true))
		}
		v.Deployment = seq.Find(snap.DeploymentsByJob(j.Namespace, j.ID), func(d *model.Deployment) bool { return d.IsOf(v.Job) })
		switch p := rollout.Measure(v); {
		case p.Outcome == rollout.Waiting, p.Outcome == rollout.Reached && p.Probation(v.Job, time.Now()) > 0:
			return &operation.Operation{Status: operation.Running}
		case p.Outcome == rollout.Reached:
			return &operation.Operation{Status: operation.Done}
		default:
			return &operation.Operation{Status: operation.Failed, Failure: fmt.Sprint(seq.Map(p.Instances, func(i rollout.Instance) string { return i.State }))}
		}
	}
}

// importInto uploads an archive.
func (s *site) importInto(v *model.HostVolume) {
	stream, err := msg.VolumeImport.Open(s.ctx, s.call)
	if err == nil {
		defer stream.Close()
		_ = stream.Send(&msg.ArchivePart{ID: v.ID}) // if these fail, Recv returns the error
		_ = stream.Send(&msg.ArchivePart{End: true})
		_, err = stream.Recv()
	}
	if err != nil {
		s.fail("the import has failed: %v", err)
	}
}

// TestEveryChangeEndsAlike plays each story after each kind of change.
func TestEveryChangeEndsAlike(t *testing.T) {
	tier.CI(t)
	files, _ := filepath.Glob("testdata/stories/*.txt") // the pattern is valid
	if len(files) < 12 {
		t.Fatalf("there are only %d stories", len(files))
	}
	for _, file := range files {
		st := readStory(t, file)
		for _, v := range verbs {
			runBubble(t, strings.TrimSuffix(filepath.Base(file), ".txt")+"/"+v.name, func(t *testing.T) { st.tell(t, v) })
		}
	}
}

// newNotesSite returns a site on which the job notes serves, and has a backup.
func newNotesSite(t *testing.T, notes *msg.ObjectsWriteRequest) *site {
	s := newSite(t, 1, func(*cluster, *operations.Kind) {})
	s.play = &play{runs: []taskRun{{passes: time.Second}}}
	s.openNetwork()
	s.addMachine("app1", "apps", 500)
	ask(s, msg.AppCreate, &msg.NameRequest{Name: "shop"})
	ask(s, msg.ObjectsWrite, notes)
	s.complete(kindRelease)
	s.addMachine("app2", "apps", 500)
	ask(s, msg.BackupSetup, &msg.BackupSetupRequest{Setup: backup.Setup{Address: filepath.Join(s.dir, "backups"), Machine: "app2"}})
	s.backUp()
	return s
}

func (st story) tell(t *testing.T, v verb) {
	s := newNotesSite(t, notesWith("a"))
	s.locked(func() { s.play = &play{runs: st.runs} })
	look := v.start(s)
	s.until("the change ends", func() bool { return !look().Status.Active() })
	op := look()
	want, text, _ := strings.Cut(st.endings[v.tolerance], ", ")
	status, number, atOnce := strings.Cut(want, " at failure ")
	if string(op.Status) != status || !strings.Contains(op.Failure+strings.Join(op.Log, " "), text) {
		t.Fatalf("got: %s\nwant: %s", describe(op), st.endings[v.tolerance])
	}
	s.locked(func() {
		if n, _ := strconv.Atoi(number); atOnce && (len(s.play.failures) != n || time.Since(s.play.failures[n-1]) > 2*time.Second) {
			t.Errorf("it has ended at %v, and not with failure %d of these: %v", time.Now(), n, s.play.failures)
		}
		if op.Status == operation.Done {
			s.judgeDone(t)
		}
	})
}

// judgeDone looks at the instance as a visitor would. The caller has the lock.
func (s *site) judgeDone(t *testing.T) {
	for _, m := range s.machines {
		for _, c := range m.actors {
			if since, passes := c.passesSince(); passes && m.cut != nil {
				if late := time.Since(since) - storyHealthyTime; late < 0 || late > storyLag {
					t.Errorf("it is done %v after the instance's healthy time", late)
				}
				return
			}
		}
	}
	t.Error("it is done, but no instance serves")
}

// Whether it waits for its next restart or has failed for good, an instance starts as soon as it has data that cures it.
func TestNewDataStartsWhatHasCrashed(t *testing.T) {
	for _, v := range seq.Select(verbs, func(v verb) bool { return strings.Contains(v.name, "restore") || v.name == "volume import" }) {
		for _, attempts := range []int{0, 1} {
			runBubble(t, fmt.Sprint(v.name, "/", attempts), func(t *testing.T) {
				notes := notesWith("a")
				g := notes.Jobs[0].Job.TaskGroups[0]
				g.RestartPolicy = &model.RestartPolicy{Attempts: attempts, Delay: time.Hour, Interval: 2 * time.Hour, Mode: model.RestartModeFail}
				g.ReschedulePolicy = &model.ReschedulePolicy{}
				s := newNotesSite(t, notes)
				time.Sleep(2 * releases.WatchTime)
				s.locked(func() {
					for _, c := range s.machines["app1"].actors {
						c.run.end, c.run.code = "exit", 1
					}
				})
				time.Sleep(time.Second)
				_, err := msg.JobRestart.Call(s.ctx, s.call, &msg.RestartRequest{Name: "notes"})
				if err == nil || strings.Contains(err.Error(), "no such table") {
					t.Errorf("a restart is refused with the task's output, or not at all: %v", err)
				}
				v.start(s)
				s.complete(v.name)
				s.locked(func() { s.judgeDone(t) })
			})
		}
	}
}

// A worker that ends itself after some work is none the worse for it, in a rehearsal as in the minute after a release.
func TestARehearsalJudgesAsTheWatchDoes(t *testing.T) {
	for code, passes := range []bool{true, false} {
		runBubble(t, fmt.Sprint("exit ", code), func(t *testing.T) {
			s := newNotesSite(t, notesWith("a"))
			good, ending := taskRun{passes: time.Second}, readRun(fmt.Sprint("pass 1s, exit ", code, " 10s"))
			s.locked(func() { s.play = &play{runs: []taskRun{good, ending, good}} }) // the fork first runs the old code
			ask(s, msg.ForkRehearse, &msg.RehearseRequest{Write: *notesWith("b")})
			s.until("the rehearsal has ended", func() bool { return !s.last("rehearsal").Status.Active() })
			if op := s.last("rehearsal"); (op.Status == operation.Done) != passes || len(s.play.failures) != 1 {
				t.Errorf("after the exits %v: %s", s.play.failures, describe(op))
			}

			s.locked(func() { s.play = &play{runs: []taskRun{ending, good}} })
			number := ask(s, msg.ObjectsWrite, notesWith("b")).Release.Number
			time.Sleep(2 * releases.WatchTime)
			if r := s.state().Release(model.DefaultNamespace, "shop", number); (r.Status == apps.Live) != passes {
				t.Errorf("the release is %s: %s", r.Status, r.Failure)
			}
		})
	}
}

func TestAChangeWaitsUntilTheNodesKnowOfIt(t *testing.T) {
	for _, v := range seq.Select(verbs, func(v verb) bool { return v.tolerance == "same version" && v.name != "node lost" }) {
		runBubble(t, v.name, func(t *testing.T) {
			s := newNotesSite(t, notesWith("a"))
			s.addMachine("stuck", "others", 500)
			s.locked(func() {
				stuck := s.machines["stuck"]
				stuck.powerOff()
				stuck.ignoresCatalog = true
				stuck.powerOn()
			})
			look := v.start(s)
			s.complete(v.name)
			if !strings.Contains(strings.Join(look().Log, " "), "some nodes have not confirmed") {
				t.Error(describe(look()))
			}
		})
	}
}

func TestEveryKindHasAGoal(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		newSite(t, 1, func(_ *cluster, kind *operations.Kind) {
			if (kind.Goal == nil) == (kind.NoGoal == "") {
				t.Errorf("%s needs either a goal, or a reason for none", kind.Name)
			}
		})
	})
}
