package faults

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// moveCalls are the calls that a plugin gets when a volume moves.
var moveCalls = []string{
	"NodeUnpublishVolume", "NodeUnstageVolume", "ControllerUnpublishVolume", "ControllerPublishVolume", "NodeStageVolume", "NodePublishVolume",
}

// TestVolumeKills moves a single writer and two writers of a shared volume from machine to machine, and meanwhile
// kills agents and plugins. After each round, the machines that they have left know nothing of the volumes.
func TestVolumeKills(t *testing.T) {
	tier.Accept(t, tier.Root)
	testVolumeKills(t, 3)
}

func TestVolumeKillsAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testVolumeKills(t, 50)
}

func testVolumeKills(t *testing.T, rounds int) {
	t.Parallel()
	seed := tier.Seed(t)
	t.Logf("-volume-seed %d", seed)
	dice := rand.New(rand.NewPCG(seed, 0))
	s := newCSISite(t, 3)
	s.createVolume("shared", model.AccessMultiNodeMultiWriter)
	jobs := []*model.Job{s.writer(), s.volumeJob("sharers", "shared", model.AccessMultiNodeMultiWriter, 2, Forever)}
	on := 0
	for round := range rounds + 1 {
		on = (on + 1 + dice.IntN(2)) % len(s.clients)
		move := func() {
			for _, job := range jobs {
				job.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: s.clients[on].Name}}
				s.Await("the job is accepted", Patience, func() error {
					_, err := s.server.API.Jobs().Register(short(), job, nil)
					return err
				})
			}
		}
		what := "nothing is killed"
		if round == 0 {
			move()
		} else {
			what = s.killDuring(move, dice)
		}
		t.Logf("round %d, to %s: %s", round, s.clients[on].Name, what)
		others := slices.Delete(slices.Clone(s.clients), on, on+1)
		s.awaitRows(others...)
		s.awaitNothingOn(others...)
		s.Await("both sharers run", Patience, func() error {
			if _, err := s.server.Running("sharers", 2); err != nil {
				return fmt.Errorf("%w; events:\n%s", err, s.events("sharers"))
			}
			return nil
		})
		s.awaitPlugins()
	}
	s.server.Stop("sharers")
	s.finish()
}

// killDuring kills about half of all agents and plugins, inside one of the plugin's calls or at any moment of a
// move. It starts the agents again, and says what it has done.
func (s *csiSite) killDuring(move func(), dice *rand.Rand) (what string) {
	call := moveCalls[dice.IntN(len(moveCalls))]
	fault := "san/faults/" + call
	switch dice.IntN(3) {
	case 0:
		what = "inside " + call
		before := s.logged("Hangs")
		s.write(fault, "hang")
		move()
		s.Await(call+" hangs", Patience, func() error {
			if s.logged("Hangs") == before {
				return fmt.Errorf("it is not called; events:\n%s", s.events("writer"))
			}
			return nil
		})
	case 1:
		what = "after a crash at the end of " + call
		s.write(fault, "crash-after")
		move()
		s.Await("the plugin crashes in "+call, Patience, func() error {
			if _, err := os.Stat(s.path(fault)); err == nil {
				return fmt.Errorf("it is not called; events:\n%s", s.events("writer"))
			}
			return nil
		})
	default:
		moment := time.Duration(dice.IntN(400)) * time.Millisecond
		what = fmt.Sprint("after ", moment)
		move()
		time.Sleep(moment)
	}
	var victims []string
	var dead []*Agent
	for _, a := range s.agents {
		if dice.IntN(2) == 0 {
			a.Signal(syscall.SIGKILL)
			dead = append(dead, a)
			victims = append(victims, a.Name)
		}
	}
	chosen := dice.Uint64() // the number of processes must not change the later rounds of a seed
	for task, pid := range s.Tasks() {
		if strings.HasSuffix(task, "/plugin") && chosen>>(pid%64)&1 == 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have crashed already
			victims = append(victims, "plugin "+task[:8])
		}
	}
	s.remove(fault)
	for _, a := range dead {
		a.Start()
	}
	return fmt.Sprintf("%s, kills of %v", what, victims)
}

// TestBrokenPlugin: a plugin fails, hangs, crashes and is missing. Each time the job says why it waits, other jobs
// come and go, and the data is there afterwards.
func TestBrokenPlugin(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newCSISite(t, 1)
	writer := s.writer()
	othersRun := func() {
		s.server.Register(s.Script("other", model.JobTypeService, "raw_exec", 1, Forever))
		s.server.AwaitRunning("other", 1)
		s.server.Stop("other")
	}
	for _, c := range []struct{ call, fault, event string }{
		{"ControllerPublishVolume", "fail", "injected failure of ControllerPublishVolume"},
		{"NodePublishVolume", "fail-after", "injected failure of NodePublishVolume"},
		{"NodeStageVolume", "hang", `Waiting for volume "data": plugin "strict" is mounting it`},
		{"NodePublishVolume", "crash-after", `Waiting for volume "data": plugin "strict"`},
	} {
		s.write("san/faults/"+c.call, c.fault)
		s.server.Register(writer)
		s.awaitEvent("writer", c.event)
		t.Logf("%s in %s:\n%s", c.fault, c.call, lastLines(s.events("writer"), "olume"))
		othersRun()
		s.remove("san/faults/" + c.call)
		s.awaitRows()
		s.server.Stop("writer")
		s.awaitNothingOn(s.clients...)
	}

	// A writer outlives its plugin, and a new one waits for it.
	s.server.Register(writer)
	s.awaitRows()
	s.server.Stop("node-plugin")
	s.server.Stop("controller")
	s.Await("the plugin is gone", Patience, func() error {
		if tasks := s.Tasks(); len(tasks) != 1 {
			return fmt.Errorf("these tasks run: %v", tasks)
		}
		return nil
	})
	s.awaitRows()
	s.server.Stop("writer")
	s.server.Register(writer)
	awaitOutput(s.Site, s.server, "needs volume data, which waits for plugin strict", "explain", "writer")
	othersRun()
	s.runPlugins()
	s.awaitRows()

	canary := s.writer()
	canary.TaskGroups[0].Update = model.NewUpdateStrategy()
	canary.TaskGroups[0].Update.Canary = 1
	_, err := s.server.API.Jobs().Register(short(), canary, nil)
	failsWith(t, "a canary on a single-writer volume", err, "canary")
	s.finish()
}
